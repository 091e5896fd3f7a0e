package servicecidr

import (
	"fmt"
	"net/netip"

	networkingv1 "k8s.io/api/networking/v1"
)

// CheckExtends returns an error if c cannot extend the cluster's primary Service CIDR. A loopback CIDR is served by listening on
// each cluster IP, which fails for an address that the machine does not have.
func CheckExtends(c *networkingv1.ServiceCIDR, primary netip.Prefix) error {
	for _, text := range c.Spec.CIDRs {
		p, err := netip.ParsePrefix(text)
		outsideLoopback := p.Addr().Is4() && (!p.Addr().IsLoopback() || p.Bits() < 8)
		if err == nil && primary.Addr().IsLoopback() && outsideLoopback {
			return fmt.Errorf("no cluster IPs are allocated from %s: the cluster's Service CIDR %s is on loopback, so use a CIDR in 127.0.0.0/8", p, primary)
		}
	}
	return nil
}
