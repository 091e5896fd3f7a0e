package systemobjects

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	// dnsName is the Service in kube-system that routes to the DNS servers of all control planes.
	dnsName = "kube-dns"

	// dnsManager is the value of the managed-by labels on that Service and its EndpointSlices. Package networkpolicy selects by it.
	dnsManager     = "dns.keelson.dev"
	labelManagedBy = "app.kubernetes.io/managed-by"
)

// dnsEndpoint returns where the kube-dns Service reaches this control plane's DNS server. It is invalid if it cannot.
func (r *Reconciler) dnsEndpoint() netip.AddrPort {
	at, err := netip.ParseAddrPort(r.cfg.DNS)
	listens := err == nil && at.Port() != 0
	if !listens || r.cfg.API == nil || !r.cfg.API.Endpoint.IsValid() {
		return netip.AddrPort{}
	}
	ip, services := at.Addr().Unmap(), r.cfg.ServiceCIDRs.Primary.Addr()
	if ip.IsUnspecified() {
		ip = r.cfg.API.Endpoint.Addr()
	}
	if !ip.IsGlobalUnicast() || services.IsLoopback() || ip.Is4() != services.Is4() {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(ip, at.Port())
}

// dnsSliceName returns the name of the DNS slice that goes with a control plane's slice of the kubernetes Service.
func dnsSliceName(apiSlice string) string { return dnsName + strings.TrimPrefix(apiSlice, serviceName) }

// ensureDNS maintains the kube-dns Service. Each control plane writes its own EndpointSlice, which lasts as long as its
// slice of the kubernetes Service. A kube-dns Service that a user created, or gave a selector, is left to the user.
func (r *Reconciler) ensureDNS(ctx context.Context) error {
	at := r.dnsEndpoint()
	svc, found, err := get(ctx, r.client, kind.Service, metav1.NamespaceSystem, dnsName)
	if err != nil || (!found && !at.IsValid()) {
		return err
	}
	ours := !found || (svc.Labels[labelManagedBy] == dnsManager && len(svc.Spec.Selector) == 0)
	if !found {
		if err := r.createDNSService(ctx); err != nil {
			return err
		}
	}
	if !ours {
		at = netip.AddrPort{}
	}
	left, err := r.ensureDNSSlices(ctx, at)
	unused := ours && found && left == 0
	if err == nil && unused {
		err = client.IgnoreNotFound(client.For(r.client, kind.Service).Delete(ctx, svc.Namespace, svc.Name, client.IfUID(svc.UID)))
	}
	return err
}

func (r *Reconciler) createDNSService(ctx context.Context) error {
	svc := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: dnsName, Labels: map[string]string{"k8s-app": dnsName, labelManagedBy: dnsManager}},
		Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "dns", Protocol: corev1.ProtocolUDP, Port: 53}, {Name: "dns-tcp", Protocol: corev1.ProtocolTCP, Port: 53}}},
	}
	tenth, ip := svc.DeepCopy(), r.cfg.ServiceCIDRs.Primary.Addr()
	for range 10 { // the address that kubeadm gives kubelets
		ip = ip.Next()
	}
	tenth.Spec.ClusterIP = ip.String()
	err := create(ctx, r.client, kind.Service.Kind(), tenth)
	if apierrors.IsInvalid(err) { // another Service has the address
		err = create(ctx, r.client, kind.Service.Kind(), svc)
	}
	return err
}

// ensureDNSSlices writes this control plane's slice, or deletes it if at is invalid, and deletes those of control planes
// that are gone. It returns how many are left.
func (r *Reconciler) ensureDNSSlices(ctx context.Context, at netip.AddrPort) (left int, err error) {
	all, own := client.For(r.client, kind.EndpointSlice), dnsSliceName(sliceName(r.cfg.Store.Name()))
	page, err := all.List(ctx, client.InNamespace(metav1.NamespaceSystem), client.Labels(labels.SelectorFromSet(labels.Set{discoveryv1.LabelManagedBy: dnsManager})))
	if err != nil {
		return 0, err
	}
	planes, err := r.listSlices(ctx)
	if err != nil {
		return 0, err
	}
	// The combined slice would keep the DNS slice that the first member had while it was alone.
	planes = slices.DeleteFunc(planes, func(p *discoveryv1.EndpointSlice) bool { return p.Annotations[combinedAnnotation] != "" })
	family := groupOf(at).family
	var errs []error
	for _, s := range page.Items {
		switch {
		case s.Name == own && at.IsValid() && s.AddressType == family: // the address type is immutable
		case s.Name != own && slices.ContainsFunc(planes, func(p *discoveryv1.EndpointSlice) bool { return dnsSliceName(p.Name) == s.Name }):
			left++
		default:
			errs = append(errs, client.IgnoreNotFound(all.Delete(ctx, s.Namespace, s.Name, client.IfUID(s.UID))))
		}
	}
	if !at.IsValid() {
		return left, errors.Join(errs...)
	}
	errs = append(errs, upsert(ctx, r.client, kind.EndpointSlice, metav1.NamespaceSystem, own, func(s *discoveryv1.EndpointSlice) error {
		metav1.SetMetaDataLabel(&s.ObjectMeta, discoveryv1.LabelServiceName, dnsName)
		metav1.SetMetaDataLabel(&s.ObjectMeta, discoveryv1.LabelManagedBy, dnsManager)
		s.AddressType = family
		s.Endpoints = []discoveryv1.Endpoint{{Addresses: []string{at.Addr().String()}, Conditions: discoveryv1.EndpointConditions{Ready: new(true)}}}
		port := new(int32(at.Port()))
		s.Ports = []discoveryv1.EndpointPort{
			{Name: new("dns"), Protocol: new(corev1.ProtocolUDP), Port: port}, {Name: new("dns-tcp"), Protocol: new(corev1.ProtocolTCP), Port: port},
		}
		return nil
	}))
	return left + 1, errors.Join(errs...)
}
