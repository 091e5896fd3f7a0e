package endpointslice

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// mirrorManagedBy is the managed-by label of the slices that mirror a user's Endpoints.
const mirrorManagedBy = "endpointslicemirroring-controller.k8s.io"

// annotationLeader is on Endpoints objects that old leader elections used as a lock.
const annotationLeader = "control-plane.alpha.kubernetes.io/leader"

// mirrorGroups groups the addresses of a user's Endpoints object into the desired contents of slices. It returns none for nil, and for an
// object that must not be mirrored.
func mirrorGroups(e *corev1.Endpoints) []*group {
	if e == nil || e.Labels[discoveryv1.LabelSkipMirror] == "true" || e.Annotations[annotationLeader] != "" {
		return nil
	}
	byKey, seen := map[string]*group{}, map[string]bool{}
	add := func(a *corev1.EndpointAddress, ports []discoveryv1.EndpointPort, ready bool) {
		family := familyOf(a.IP)
		key := string(family) + " " + portKey(ports)
		if family == "" || seen[key+" "+a.IP] {
			return
		}
		seen[key+" "+a.IP] = true
		if byKey[key] == nil {
			byKey[key] = &group{family: family, ports: ports}
		}
		out := discoveryv1.Endpoint{Addresses: []string{a.IP}, Conditions: discoveryv1.EndpointConditions{Ready: &ready}, NodeName: a.NodeName, TargetRef: a.TargetRef}
		if a.Hostname != "" {
			out.Hostname = &a.Hostname
		}
		byKey[key].endpoints = append(byKey[key].endpoints, out)
	}
	for _, s := range e.Subsets {
		var ports []discoveryv1.EndpointPort
		for _, p := range s.Ports {
			ports = append(ports, discoveryv1.EndpointPort{Name: &p.Name, Port: &p.Port, Protocol: &p.Protocol, AppProtocol: p.AppProtocol})
		}
		for i := range s.Addresses {
			add(&s.Addresses[i], ports, true)
		}
		for i := range s.NotReadyAddresses {
			add(&s.NotReadyAddresses[i], ports, false)
		}
	}
	var out []*group
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		out = append(out, byKey[key])
	}
	return out
}
