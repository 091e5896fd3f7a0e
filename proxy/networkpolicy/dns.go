package networkpolicy

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// dnsPort is the port of the Service kube-system/kube-dns.
const dnsPort = 53

// dnsEndpoint is a port of a control plane's DNS server.
type dnsEndpoint struct {
	at       netip.AddrPort
	protocol corev1.Protocol // TCP or UDP
	name     string
}

// dnsSliceLabels select the slices in kube-system that control planes write for their DNS servers. Those of CoreDNS have another manager.
func dnsSliceLabels() labels.Set {
	return labels.Set{discoveryv1.LabelServiceName: "kube-dns", discoveryv1.LabelManagedBy: "dns.keelson.dev"}
}

func newDNSInformer(c client.Client, log *zap.Logger) *controller.Informer[*discoveryv1.EndpointSlice] {
	config := controller.InformerConfig{Namespace: metav1.NamespaceSystem, LabelSelector: dnsSliceLabels().String(), Logger: log}
	return controller.NewInformer(c, kind.EndpointSlice, config)
}

func listDNSSlices(ctx context.Context, c client.Client) ([]*discoveryv1.EndpointSlice, error) {
	selector := client.Labels(dnsSliceLabels().AsSelector())
	page, err := client.For(c, kind.EndpointSlice).List(ctx, client.InNamespace(metav1.NamespaceSystem), selector)
	return page.Items, err
}

// isUnavailable reports whether an error means that the client may not list EndpointSlices, or that the cluster does not serve them.
// Neither is required.
func isUnavailable(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsNotFound(err) }

// findDNSEndpoint returns the DNS endpoint that a connection goes to, or nil.
func findDNSEndpoint(ctx context.Context, c client.Client, at netip.AddrPort, protocol corev1.Protocol) (*dnsEndpoint, error) {
	all, err := listDNSSlices(ctx, c)
	if err != nil && !isUnavailable(err) {
		return nil, fmt.Errorf("list the endpoints of kube-dns: %w", err)
	}
	for _, e := range dnsEndpoints(all) {
		if e.at == at && e.protocol == protocol {
			return &e, nil
		}
	}
	return nil, nil
}

func dnsEndpoints(all []*discoveryv1.EndpointSlice) []dnsEndpoint {
	var endpoints []dnsEndpoint
	for _, s := range all {
		for _, port := range s.Ports {
			if !isDNSPort(port) {
				continue
			}
			for _, address := range addressesIn(s) {
				at := netip.AddrPortFrom(address, uint16(*port.Port))
				endpoints = append(endpoints, dnsEndpoint{at: at, protocol: *port.Protocol, name: *port.Name})
			}
		}
	}
	return endpoints
}

func isDNSPort(port discoveryv1.EndpointPort) bool {
	if port.Name == nil || port.Protocol == nil || port.Port == nil {
		return false
	}
	return map[string]corev1.Protocol{"dns": corev1.ProtocolUDP, "dns-tcp": corev1.ProtocolTCP}[*port.Name] == *port.Protocol
}

func addressesIn(s *discoveryv1.EndpointSlice) []netip.Addr {
	var addresses []netip.Addr
	for _, e := range s.Endpoints {
		for _, text := range e.Addresses {
			if address, err := netip.ParseAddr(text); err == nil {
				addresses = append(addresses, address.Unmap().WithZone(""))
			}
		}
	}
	return addresses
}

// selectsDNS reports whether a rule of a policy in a namespace would select the pods of kube-dns, if Keelson's DNS servers were such pods.
func selectsDNS(r rule, namespace string, namespaces map[string]labels.Set) bool {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Labels: map[string]string{"k8s-app": "kube-dns"}}}
	return len(r.peers) == 0 || slices.ContainsFunc(r.peers, func(peer networkingv1.NetworkPolicyPeer) bool {
		return peerSelector(peer, namespace, namespaces)(pod)
	})
}

// allowedBy reports whether the ports of a rule include this one. Port 53 does, wherever the server listens: policies are written for
// pods that listen there.
func (e dnsEndpoint) allowedBy(ports []networkingv1.NetworkPolicyPort) bool {
	return len(ports) == 0 || slices.ContainsFunc(ports, func(port networkingv1.NetworkPolicyPort) bool {
		switch {
		case protocolOf(port) != e.protocol:
			return false
		case port.Port == nil:
			return true
		case port.Port.Type == intstr.String:
			return port.Port.StrVal == e.name
		}
		first, last := portRange(port)
		includes := func(number int32) bool { return first <= number && number <= last }
		return includes(dnsPort) || includes(int32(e.at.Port()))
	})
}
