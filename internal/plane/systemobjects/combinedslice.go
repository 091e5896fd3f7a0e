package systemobjects

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// combinedAnnotation tells the combined slice from that of a control plane that has no members, which has the same name.
const combinedAnnotation = "keelson.dev/combined"

// combines reports whether the slice default/kubernetes is derived from the slices of the members.
func (r *Reconciler) combines() bool {
	return r.cfg.Store.Name() != ""
}

// combineSlices lists the members in the slice default/kubernetes, which charts and operators read by name. It leaves the deletion of that
// slice to reviewSlices. As in mirrorSlices, a writer that has read stale slices gets a conflict.
func (r *Reconciler) combineSlices(ctx context.Context) error {
	errSkip, errReplace := errors.New("nothing to write"), errors.New("it cannot be updated")
	combine := func(s *discoveryv1.EndpointSlice) error {
		all, err := r.listSlices(ctx)
		if err != nil {
			return err
		}
		group, addresses := largestGroup(all)
		switch {
		case len(addresses) == 0 || !isOurs(s):
			return errSkip
		case s.UID != "" && (s.AddressType != group.family || s.DeletionTimestamp != nil):
			return errReplace
		}
		setEndpoints(s, group, addresses)
		metav1.SetMetaDataAnnotation(&s.ObjectMeta, combinedAnnotation, "true")
		return nil
	}

	err := upsert(ctx, r.client, kind.EndpointSlice, metav1.NamespaceDefault, serviceName, combine)
	if errors.Is(err, errReplace) {
		if err = r.deleteSlice(ctx, serviceName); err == nil {
			err = upsert(ctx, r.client, kind.EndpointSlice, metav1.NamespaceDefault, serviceName, combine)
		}
	}
	if errors.Is(err, errSkip) {
		return nil
	}
	return err
}

// endpointGroup is what all endpoints of a slice have in common.
type endpointGroup struct {
	family discoveryv1.AddressType
	port   int32
}

func groupOf(at netip.AddrPort) endpointGroup {
	if at.Addr().Is6() {
		return endpointGroup{family: discoveryv1.AddressTypeIPv6, port: int32(at.Port())}
	}
	return endpointGroup{family: discoveryv1.AddressTypeIPv4, port: int32(at.Port())}
}

// largestGroup returns the family and the port that most members have, and the sorted addresses of those members. Proxies would reach any
// other member in the same slice at the wrong port.
func largestGroup(all []*discoveryv1.EndpointSlice) (endpointGroup, []string) {
	groups := map[endpointGroup][]string{}
	for _, s := range all {
		if !isMemberSlice(s) || len(s.Ports) == 0 || s.Ports[0].Port == nil {
			continue
		}
		group := endpointGroup{family: s.AddressType, port: *s.Ports[0].Port}
		for _, e := range s.Endpoints {
			groups[group] = append(groups[group], e.Addresses...)
		}
	}
	if len(groups) == 0 {
		return endpointGroup{}, nil
	}

	largest := slices.MinFunc(slices.Collect(maps.Keys(groups)), func(a, b endpointGroup) int {
		return cmp.Or(cmp.Compare(len(groups[b]), len(groups[a])), cmp.Compare(a.family, b.family), cmp.Compare(a.port, b.port))
	})
	slices.Sort(groups[largest])
	return largest, slices.Compact(groups[largest])
}

// setEndpoints makes s a slice of the kubernetes Service with these addresses.
func setEndpoints(s *discoveryv1.EndpointSlice, group endpointGroup, addresses []string) {
	metav1.SetMetaDataLabel(&s.ObjectMeta, discoveryv1.LabelServiceName, serviceName)
	s.AddressType = group.family
	s.Ports = []discoveryv1.EndpointPort{{Name: new(portName), Protocol: new(corev1.ProtocolTCP), Port: new(group.port)}}
	s.Endpoints = make([]discoveryv1.Endpoint, len(addresses))
	for i, address := range addresses {
		s.Endpoints[i] = discoveryv1.Endpoint{Addresses: []string{address}, Conditions: discoveryv1.EndpointConditions{Ready: new(true)}}
	}
}
