// Package conntrack deletes stale UDP entries from the kernel's connection tracking table. Updating the rules does not
// affect existing entries, so without this cleanup a flow would keep going to an endpoint that has been removed. It is
// used by the dataplanes that forward packets in the kernel.
package conntrack
