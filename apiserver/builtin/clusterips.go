package builtin

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	utilrand "k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/servicecidr"
)

// maxRange bounds how much of a range is used: of a larger one, as IPv6 ranges are, only the beginning.
const maxRange = 1 << 20

// ClusterIPs gives each Service that needs one an address of the range or, when it is full, of a ServiceCIDR, and refuses
// requested addresses outside of all of them. The beginning of a range (a sixteenth, at most 256 addresses) is left to Services that ask for an address of their own, as
// long as there is another. Source: KEP-3070. An IPAddress object reserves its address. If the range is a loopback CIDR, as on the
// embedded network, only loopback ServiceCIDRs extend it, because the proxy can listen on no others.
//
// c must be able to list ServiceCIDRs and the Services of all namespaces, and IPAddresses for them to count. That an address is given
// only once is the store's promise (see kind.Strategy.Claims); the plugin only picks one that looks free.
func ClusterIPs(prefix netip.Prefix, c client.Client) admission.Plugin {
	return clusterIPs([]netip.Prefix{prefix}, newHolders(c))
}

// clusterIPs takes the cluster's Service CIDRs: one of each family at most, the primary one first.
func clusterIPs(cidrs []netip.Prefix, services *holders) admission.Plugin {
	var families []corev1.IPFamily
	configured := map[corev1.IPFamily]netip.Prefix{}
	for _, p := range cidrs {
		family := familyOf(p.Addr().String())
		families, configured[family] = append(families, family), p.Masked()
	}
	return admission.Plugin{
		Name: "ClusterIPs",
		Mutate: func(ctx context.Context, r *admission.Request) error {
			svc, ok := serviceOf(r)
			if !ok {
				return nil
			}
			old, _ := r.Old.(*corev1.Service)
			if errs := settleFamilies(svc, old, families...); len(errs) > 0 {
				return invalidService(svc, errs...)
			}
			s, allocated := &svc.Spec, 0
			if old != nil {
				allocated = len(old.Spec.ClusterIPs) // validation rejects a change of those
			}
			if !needsClusterIP(s) || headless(s) || old != nil && headless(&old.Spec) || allocated >= len(s.IPFamilies) {
				return nil
			}
			added, err := addedRanges(ctx, services.client, cidrs[0])
			if err != nil {
				return err
			}
			reserved, err := reservedAddresses(ctx, services.client)
			if err != nil {
				return err
			}
			held, done, err := services.others(ctx, svc)
			if err != nil {
				return err
			}
			defer done()
			used := func(ip netip.Addr) bool { return reserved[ip] || held(ClusterIPClaim(ip.String())) }
			for i := allocated; i < len(s.IPFamilies); i++ {
				ranges := rangesOfFamily(configured[s.IPFamilies[i]], added)
				if i < len(s.ClusterIPs) {
					err = requestAddress(svc, s.ClusterIPs[i], ranges, used)
				} else {
					err = allocateAddress(r, s, ranges, used)
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
		Validate: func(_ context.Context, r *admission.Request) error {
			if c, ok := r.Object.(*networkingv1.ServiceCIDR); ok && r.Subresource == "" {
				if err := servicecidr.CheckExtends(c, cidrs[0]); err != nil {
					r.Warnings = append(r.Warnings, "spec.cidrs: "+err.Error())
				}
			}
			return nil
		},
	}
}

// reservedAddresses returns the addresses of IPAddress objects. It leaves out those of kube-apiserver's allocator: they repeat
// what Services say, and in a cluster that was imported nothing deletes them.
func reservedAddresses(ctx context.Context, c client.Client) (map[netip.Addr]bool, error) {
	others, err := labels.Parse(networkingv1.LabelManagedBy + "!=ipallocator.k8s.io")
	if err != nil {
		return nil, err
	}
	page, err := client.For(c, kind.IPAddress).List(ctx, client.Labels(others))
	if err != nil {
		return nil, client.IgnoreNotFound(err) // not every server has the kind
	}
	out := make(map[netip.Addr]bool, len(page.Items))
	for _, a := range page.Items {
		if ip, err := netip.ParseAddr(a.Name); err == nil {
			out[ip] = true
		}
	}
	return out, nil
}

// addedRanges returns the CIDRs of the ServiceCIDRs that extend the primary one. As in Kubernetes, one without a Ready condition
// counts as ready, so that it works without controllers.
func addedRanges(ctx context.Context, c client.Client, primary netip.Prefix) ([]netip.Prefix, error) {
	page, err := client.For(c, kind.ServiceCIDR).List(ctx)
	if err != nil {
		return nil, client.IgnoreNotFound(err) // not every server has the kind
	}
	var out []netip.Prefix
	for _, r := range page.Items {
		ready := meta.FindStatusCondition(r.Status.Conditions, networkingv1.ServiceCIDRConditionReady)
		if r.DeletionTimestamp != nil || ready != nil && ready.Status != metav1.ConditionTrue || servicecidr.CheckExtends(r, primary) != nil {
			continue
		}
		for _, text := range r.Spec.CIDRs {
			if p, err := netip.ParsePrefix(text); err == nil {
				out = append(out, p)
			}
		}
	}
	return out, nil
}

// rangesOfFamily returns a configured CIDR, followed by the added ones of its family.
func rangesOfFamily(configured netip.Prefix, added []netip.Prefix) []netip.Prefix {
	out := []netip.Prefix{configured}
	for _, p := range added {
		if p.Addr().Is4() == configured.Addr().Is4() && p != configured {
			out = append(out, p)
		}
	}
	return out
}

// allocateAddress appends a free address to a Service's cluster IPs.
func allocateAddress(r *admission.Request, s *corev1.ServiceSpec, ranges []netip.Prefix, used func(netip.Addr) bool) error {
	for _, p := range ranges {
		if ip, ok := pickAddress(p, used); ok {
			s.ClusterIPs = append(slices.Clip(s.ClusterIPs), ip.String())
			s.ClusterIP = s.ClusterIPs[0]
			return nil
		}
	}
	return admission.Forbidden(r, fmt.Sprintf("failed to allocate a serviceIP for Service %q: range is full: all cluster IPs of the range %s are taken",
		cmp.Or(r.Object.GetName(), r.Object.GetGenerateName()), joinRanges(ranges)))
}

func joinRanges(ranges []netip.Prefix) string {
	texts := make([]string, len(ranges))
	for i, p := range ranges {
		texts[i] = p.String()
	}
	return strings.Join(texts, ", ")
}

// requestAddress returns an error if a Service cannot have the address that it asks for.
func requestAddress(svc *corev1.Service, address string, ranges []netip.Prefix, used func(netip.Addr) bool) error {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return nil // reported as no address
	}
	var why string
	switch {
	case !slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return allocatable(p, ip) }):
		why = "the provided network does not match the current range"
	case used(ip):
		why = "provided IP is already allocated"
	default:
		return nil
	}
	return invalidService(svc, field.Invalid(field.NewPath("spec", "clusterIPs"), svc.Spec.ClusterIPs, "failed to allocate IP "+ip.String()+": "+why))
}

// serviceOf gives the Service that a request writes, with what it had before carried over.
func serviceOf(r *admission.Request) (*corev1.Service, bool) {
	svc, ok := r.Object.(*corev1.Service)
	if !ok || r.Subresource != "" || r.Verb != client.Create && r.Verb != client.Update {
		return nil, false
	}
	if old, ok := r.Old.(*corev1.Service); ok && old != nil {
		carryService(&svc.Spec, &old.Spec)
	}
	return svc, true
}

// allocatable reports whether ip is in a CIDR, and is neither its network address nor an IPv4 broadcast address.
func allocatable(p netip.Prefix, ip netip.Addr) bool {
	return p.Contains(ip) && ip != p.Masked().Addr() && (ip.Is6() || p.Contains(ip.Next()))
}

func invalidService(svc *corev1.Service, problems ...*field.Error) error {
	name := svc.Name
	if prefix := svc.GenerateName; name == "" && prefix != "" { // kube-apiserver has generated a name by the time it allocates
		const suffix = 5
		name = prefix[:min(len(prefix), validation.DNS1035LabelMaxLength-suffix)] + utilrand.String(suffix)
	}
	return apierrors.NewInvalid(kind.Service.Kind().GroupVersionKind().GroupKind(), name, problems)
}

// pickAddress finds a free address, from a random place on. The first address of a range names the network and the last
// of an IPv4 range is its broadcast address: neither is given.
func pickAddress(prefix netip.Prefix, used func(netip.Addr) bool) (netip.Addr, bool) {
	size := maxRange
	if host := prefix.Addr().BitLen() - prefix.Bits(); host < 20 {
		size = 1 << host
	}
	last := size // one past the last usable
	if prefix.Addr().Is4() && size > 2 {
		last--
	}
	band := min(max(16, size/16), 256)
	for _, part := range [][2]int{{band, last}, {1, min(band, last)}} {
		first, n := part[0], part[1]-part[0]
		if n <= 0 {
			continue
		}
		start := rand.IntN(n)
		for i := range n {
			if ip := nth(prefix.Addr(), first+(start+i)%n); !used(ip) {
				return ip, true
			}
		}
	}
	return netip.Addr{}, false
}

// nth is the address n after base; n is below maxRange.
func nth(base netip.Addr, n int) netip.Addr {
	if base.Is4() {
		b := base.As4()
		binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])+uint32(n))
		return netip.AddrFrom4(b)
	}
	b := base.As16()
	binary.BigEndian.PutUint64(b[8:], binary.BigEndian.Uint64(b[8:])+uint64(n))
	return netip.AddrFrom16(b)
}
