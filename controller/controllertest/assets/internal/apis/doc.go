// Package apis implements kube-apiserver's --runtime-config: the alpha and beta API versions of Kubernetes 1.37, as
// further versions of the built-in kinds, and the choice of which resources are served.
package apis

// Tested in controller/controllertest/assets.
