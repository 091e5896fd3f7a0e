// Package kubernetes holds the parts that the root package adds to a control plane, and that package controllertest shares with it.
package kubernetes
