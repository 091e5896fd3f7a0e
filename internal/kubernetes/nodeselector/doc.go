// Package nodeselector matches Nodes against the terms of a node selector, as pods, volumes and devices have them.
package nodeselector
