// Package kubernetes holds what the root package adds to a control plane, and what package controllertest shares with it.
package kubernetes
