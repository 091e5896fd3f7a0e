// Package releases tests Keelson with other releases. With Kubernetes releases, Keelson is a client of their servers and is built with
// their modules. With an earlier Keelson release, it forms a cluster.
package releases
