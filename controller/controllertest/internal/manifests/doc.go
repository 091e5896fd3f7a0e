// Package manifests reads the objects in a project's manifest files, before there is an API server that knows their kinds.
package manifests

// Tested in controller/controllertest.
