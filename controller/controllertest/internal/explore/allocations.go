package explore

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// allocations maps the IPs and node ports that the cluster has allocated to descriptions that are the same in all runs.
type allocations map[string]string

// allocations returns the allocations of a run. An allocation that the snapshot no longer has stays different from its successor.
func (r *Run) allocations(s *snapshot) allocations {
	out := allocations{}
	for _, w := range r.writes() {
		out.add(w.new, "former ")
	}
	for _, o := range s.objects {
		out.add(o.api, "")
	}
	for port := range r.chosen {
		delete(out, port)
	}
	return out
}

func (a allocations) add(obj kind.Instance, adjective string) {
	switch o := obj.(type) {
	case *corev1.Pod:
		a[o.Status.PodIP] = "<" + adjective + "pod IP>"
		for _, ip := range o.Status.PodIPs {
			a[ip.IP] = a[o.Status.PodIP]
		}
	case *corev1.Service:
		for _, ip := range o.Spec.ClusterIPs {
			a[ip] = "<" + adjective + "cluster IP>"
		}
		port := "<" + adjective + "node port>"
		a[strconv.Itoa(int(o.Spec.HealthCheckNodePort))] = port
		for _, p := range o.Spec.Ports {
			a[strconv.Itoa(int(p.NodePort))] = port
		}
	}
}

// addressSyntax matches what may be an IPv4 address, an IPv6 address or a node port.
var addressSyntax = regexp.MustCompile(`\b(\d+(\.\d+){3}|[0-9a-f]{4}(:[0-9a-f]{0,4}){2,7}|\d{5})\b`)

func (a allocations) replace(text string) string {
	if len(a) == 0 || !strings.ContainsAny(text, "0123456789") {
		return text
	}
	return addressSyntax.ReplaceAllStringFunc(text, func(address string) string { return cmp.Or(a[address], address) })
}

// isAllocated reports whether a compared value mentions an allocated address, or an object that is gone.
func isAllocated(value string) bool {
	return strings.Contains(value, " IP>") || strings.Contains(value, " (deleted)")
}

// noteChosen remembers the addresses and ports in the spec of an object that the test has written. They are compared literally. The
// caller holds mu.
func (r *Run) noteChosen(w *write) {
	if w.new == nil || w.kind.Is(kind.Service.Kind()) { // the API server has filled in a Service's addresses by now
		return
	}
	for _, address := range addressSyntax.FindAllString(encode(r.treeOf(w.kind, w.new)["spec"]), -1) {
		r.chosen[address] = true
	}
}
