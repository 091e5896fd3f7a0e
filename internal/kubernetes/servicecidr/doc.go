// Package servicecidr holds the rule that the cluster IP allocator and the ServiceCIDR controller must agree on.
package servicecidr
