// Package admissionchain defines the order of admission plugins, for every kind of control plane and for package controllertest. It knows
// them by name, so that a binary links only the plugins that it uses.
package admissionchain
