// Package csi checks the CSI driver that Keelson's own tests use against the upstream tooling for CSI drivers: the
// conformance tests, and the sidecars that are deployed with a driver. The run script builds these tools.
package csi
