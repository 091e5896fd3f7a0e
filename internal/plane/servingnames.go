package plane

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
)

const (
	// servingNameLabel on a Node, which its kubelet cannot set, vouches that the node's name is no other server's.
	servingNameLabel = "node-restriction.kubernetes.io/serving-name"
	// servingAddressLabel likewise vouches for the IP address in its value, with dashes for colons. The addresses in a Node's status
	// cannot be trusted, since its kubelet reports them.
	servingAddressLabel = "node-restriction.kubernetes.io/serving-address"
)

// ownAddresses returns the IP addresses that an administrator has allowed in a node's serving certificate.
func (c *Core) ownAddresses(ctx context.Context, name string) ([]net.IP, error) {
	ip, err := c.labeledAddress(ctx, name)
	if !ip.IsValid() {
		return nil, err
	}
	return []net.IP{ip.AsSlice()}, nil
}

// labeledAddress returns the address in a Node's servingAddressLabel, or an invalid one.
func (c *Core) labeledAddress(ctx context.Context, name string) (netip.Addr, error) {
	if len(validation.IsDNS1123Subdomain(name)) > 0 || !c.Serves("nodes") {
		return netip.Addr{}, nil
	}
	node, err := client.For(c.As("apiserver"), kind.Node).Get(ctx, "", name)
	if err != nil {
		return netip.Addr{}, client.IgnoreNotFound(err)
	}
	value, found := node.Labels[servingAddressLabel]
	ip, err := netip.ParseAddr(strings.ReplaceAll(value, "-", ":"))
	if found && err != nil {
		c.log.Warn("a node's certificate has no address, because its label is not an IP address such as 10.0.0.5 or fd00--5",
			zap.String("node", name), zap.String(servingAddressLabel, value))
	}
	return ip.Unmap(), nil
}

// guardControlPlaneAddress returns why a join token cannot have a node's name, or "". A node on a control plane's machine may have a
// certificate for that address, but could impersonate the API with it, so it must not go to whichever machine joins under that name.
func (c *Core) guardControlPlaneAddress(ctx context.Context, name string) (denial string, _ error) {
	ip, err := c.labeledAddress(ctx, name)
	if !ip.IsValid() || !c.reachesControlPlane(ctx, ip) {
		return "", err
	}
	return fmt.Sprintf("the node %s is labeled with %s, an address of a control plane or a Service: remove the label %s, join, and label it again",
		name, ip, servingAddressLabel), nil
}

// reachesControlPlane reports whether clients may expect the API, or a webhook that it calls, at an address.
func (c *Core) reachesControlPlane(ctx context.Context, ip netip.Addr) bool {
	if slices.ContainsFunc(c.ServiceCIDRs.All(), func(cidr netip.Prefix) bool { return cidr.Contains(ip) }) {
		return true
	}
	hosts := append(clusterpki.ServerHosts(c.cfg.Listen, c.cfg.Hosts), c.Advertised(false).Addr().String())
	status, _ := c.Store.Status(ctx) // fails only with its context, and then nothing is signed
	for _, member := range status.Members {
		host, _, _ := net.SplitHostPort(member.Addr)
		hosts = append(hosts, host)
	}
	return slices.ContainsFunc(hosts, func(host string) bool {
		known, err := netip.ParseAddr(host)
		return err == nil && known.Unmap() == ip
	})
}

// ownsName reports whether a node's name may be in its serving certificate. A token's holder chooses that name, and pods
// trust the CA, so it must not be another server's. The control plane verifies kubelets by their subject; only scrapers need
// the name.
func (c *Core) ownsName(ctx context.Context, name string) (bool, error) {
	if len(validation.IsDNS1123Subdomain(name)) > 0 { // no Node has it, but TLS may match it with another name
		return false, nil
	}
	self := c.As("apiserver")
	node, err := client.For(self, kind.Node).Get(ctx, "", name)
	if client.IgnoreNotFound(err) != nil {
		return false, err
	}
	switch labels := strings.Split(name, "."); {
	case err == nil && node.Labels[servingNameLabel] == "true":
		return true, nil
	case len(labels) > 1: // a node that an earlier release gave its name keeps it, unless cluster DNS may have that name
		return err == nil && node.CreationTimestamp.Time.Before(c.Credentials.NamesRestrictedSince()) &&
			!slices.Contains(labels[1:], "svc") && !slices.Contains(labels[1:], "pod"), nil
	case !c.Serves("services"):
		return true, nil
	}
	services, err := self.Do(ctx, &client.Request{Verb: client.List, Kind: kind.Service.Kind(), List: metav1.ListOptions{FieldSelector: "metadata.name=" + name}})
	return err == nil && len(services.Items) == 0, err
}
