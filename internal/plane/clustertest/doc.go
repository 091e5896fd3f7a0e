// Package clustertest checks the packages that are built on package cluster.
package clustertest
