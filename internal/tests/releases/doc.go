// Package releases tests Keelson with other releases. With those of Kubernetes, it is a client of their servers and is built with their
// modules. With an earlier one of its own, it forms a cluster.
package releases
