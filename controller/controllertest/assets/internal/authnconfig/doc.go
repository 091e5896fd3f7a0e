// Package authnconfig implements the file of kube-apiserver's --authentication-config: JWT authenticators whose claims
// are validated and mapped by name or by CEL expressions. Distributed claims are not followed.
package authnconfig

// Tested in controller/controllertest/assets.
