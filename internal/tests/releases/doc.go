// Package releases tests Keelson with other Kubernetes releases: as a client of their servers, and built with their modules.
package releases
