// Package servicerange implements the ServiceCIDR controller. ServiceCIDRs add ranges of cluster IPs to the Service
// CIDR that the cluster was configured with.
//
//	err := servicerange.New(manager)
//
// The controller marks a new ServiceCIDR as Ready, unless the cluster's Service CIDR is on loopback and the new one is not. The
// ClusterIPs admission plugin of package builtin allocates addresses from it without waiting for that.
// No addresses are allocated from a deleted ServiceCIDR, but it remains in the terminating
// state while any Service has an address that no other ServiceCIDR covers.
//
// Names, conditions and the finalizer match Kubernetes (KEP-1880). No IPAddress objects are created, because the store
// itself guarantees that each address is allocated only once.
package servicerange

// Tested in internal/tests/controllers.
