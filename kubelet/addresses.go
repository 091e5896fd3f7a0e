package kubelet

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

func (c *Config) checkAddresses() error {
	primary, err := netip.ParseAddr(c.Address)
	if err != nil {
		return fmt.Errorf("kubelet: Config.Address %q: want an IP address", c.Address)
	}
	if c.SecondaryAddress == "" {
		return nil
	}
	secondary, err := netip.ParseAddr(c.SecondaryAddress)
	unusable := err != nil || secondary.Zone() != "" || secondary.IsUnspecified()
	if unusable || secondary.Unmap().Is4() == primary.Unmap().Is4() {
		return fmt.Errorf("kubelet: Config.SecondaryAddress %q: want an IP address of the other family than Address %s", c.SecondaryAddress, primary)
	}
	c.SecondaryAddress = secondary.Unmap().String()
	return nil
}

// hostIPs returns the node's addresses, the primary one first.
func (c *Config) hostIPs() []string {
	if c.SecondaryAddress == "" {
		return []string{c.Address}
	}
	return []string{c.Address, c.SecondaryAddress}
}

func (c *Config) nodeAddresses() []corev1.NodeAddress {
	var out []corev1.NodeAddress
	for _, ip := range c.hostIPs() {
		out = append(out, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: ip})
	}
	return append(out, corev1.NodeAddress{Type: corev1.NodeHostName, Address: c.NodeName})
}

// podIPs selects the sandbox addresses that a pod's status can hold: the first of each IP family, beginning with the family of the node's
// primary address.
func (c *Config) podIPs(sandbox []string) []string {
	node, _ := netip.ParseAddr(c.Address) // checked by complete
	var out []string
	for _, v4 := range []bool{node.Unmap().Is4(), !node.Unmap().Is4()} {
		if i := slices.IndexFunc(sandbox, func(text string) bool {
			ip, err := netip.ParseAddr(text)
			return err == nil && ip.Unmap().Is4() == v4
		}); i >= 0 {
			out = append(out, sandbox[i])
		}
	}
	return out
}
