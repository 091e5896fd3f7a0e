// Package placement compares the node matching of package controller with k8s.io/component-helpers, which kube-scheduler uses.
package placement
