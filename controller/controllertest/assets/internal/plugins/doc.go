// Package plugins holds the admission plugins of kube-apiserver that only the envtest binary uses. Each function is named
// after the upstream plugin, and rejects requests with the upstream messages.
package plugins

// Tested in controller/controllertest/assets.
