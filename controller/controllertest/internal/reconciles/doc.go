// Package reconciles observes the reconciles of a controller.Manager through its log.
package reconciles

// Tested in controller/controllertest.
