// Package role compares the requests of a controller with the RBAC manifests that it is deployed with.
package role

// Tested in controller/controllertest.
