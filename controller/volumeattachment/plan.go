package volumeattachment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller"
)

// patience is how long a node that is not ready keeps a volume that no pod uses. Source: kube-controller-manager's maxWaitForUnmountDuration.
const patience = 6 * time.Minute

// state is the observed state of one volume.
type state struct {
	name      corev1.UniqueVolumeName // in the status of nodes
	exclusive bool                    // for one node at a time
	pods      []*corev1.Pod           // scheduled pods that use the volume; none if it need not be attached
	attached  []*storagev1.VolumeAttachment
	nodes     map[string]*corev1.Node // the existing nodes that have its pods or attachments, or list it
	idle      map[string]time.Time    // that of the previous decision

	through map[types.UID]*corev1.PersistentVolume // the object through which each pod uses it
	held    map[string]bool                        // nodes that keep it for a pod whose claim or PersistentVolume is missing or unbound
	doomed  map[string]bool                        // nodes whose attachment can never succeed, since its PersistentVolume is gone
}

// decision lists the actions for one volume.
type decision struct {
	attach []string                      // to these nodes
	detach []*storagev1.VolumeAttachment // if the node does not use it
	force  map[string]bool               // or even if it does
	list   []string                      // nodes whose status lacks it
	unlist []string                      // nodes whose status wrongly lists it
	refuse map[*corev1.Pod]string        // pods that have to wait, and why
	idle   map[string]time.Time          // since when no pod has needed the attachment to a node
	after  time.Duration                 // when to requeue; 0 waits for a change
}

// decide computes the actions for a volume. It is a pure function.
func decide(s *state, now time.Time) decision {
	d := decision{force: map[string]bool{}, refuse: map[*corev1.Pod]string{}, idle: map[string]time.Time{}}

	// A pod uses the volume even if its Node is deleted, which stops neither the machine nor the pod.
	users := map[string][]*corev1.Pod{}
	for _, p := range s.pods {
		users[p.Spec.NodeName] = append(users[p.Spec.NodeName], p)
	}

	has := map[string]*storagev1.VolumeAttachment{}
	for _, a := range s.attached {
		node := a.Spec.NodeName
		has[node] = a
		switch {
		case a.DeletionTimestamp != nil:
		case s.doomed[node] && len(users[node]) > 0:
			// It was never attached, so it is not mounted. The next one refers to a PersistentVolume that exists.
			d.force[node] = true
			d.detach = append(d.detach, a)
		case len(users[node]) == 0 && !s.held[node]:
			d.leave(s, a, now)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(s.nodes)) {
		a := has[node]
		listed := slices.ContainsFunc(s.nodes[node].Status.VolumesAttached, func(v corev1.AttachedVolume) bool { return v.Name == s.name })
		isAttached := a != nil && a.DeletionTimestamp == nil && a.Status.Attached
		switch {
		case !listed && isAttached && len(users[node]) > 0:
			d.list = append(d.list, node)
		case listed && (a == nil || a.DeletionTimestamp != nil):
			d.unlist = append(d.unlist, node)
		}
	}
	d.arrive(s, users, has)
	return d
}

// leave decides about an attachment that no pod needs.
func (d *decision) leave(s *state, a *storagev1.VolumeAttachment, now time.Time) {
	since := cmp.Or(s.idle[a.Spec.NodeName], now)
	d.idle[a.Spec.NodeName] = since

	node := s.nodes[a.Spec.NodeName]
	switch {
	case node != nil && outOfService(node):
		d.force[a.Spec.NodeName] = true
	case node != nil && !slices.Contains(node.Status.VolumesInUse, s.name):
	case node != nil && controller.NodeReady(node):
		return // the kubelet will unmount it and report that
	default:
		if left := patience - now.Sub(since); left > 0 {
			if d.after == 0 || left < d.after {
				d.after = left
			}
			return
		}
		d.force[a.Spec.NodeName] = true
	}
	d.detach = append(d.detach, a)
}

func outOfService(n *corev1.Node) bool {
	return slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}

// arrive decides about the pods on nodes to which the volume is not attached.
func (d *decision) arrive(s *state, users map[string][]*corev1.Pod, has map[string]*storagev1.VolumeAttachment) {
	var wanting []string
	for node := range users {
		if has[node] == nil && s.nodes[node] != nil {
			wanting = append(wanting, node)
		}
	}
	first := func(node string) *corev1.Pod { return slices.MinFunc(users[node], older) }
	slices.SortFunc(wanting, func(a, b string) int { return older(first(a), first(b)) })
	if !s.exclusive || len(wanting) == 0 {
		d.attach = wanting
		return
	}
	if len(has) == 0 {
		d.attach, wanting = wanting[:1], wanting[1:]
	} else if !slices.ContainsFunc(s.attached, func(a *storagev1.VolumeAttachment) bool {
		return a.DeletionTimestamp == nil && !slices.Contains(d.detach, a)
	}) {
		return // the attachment is in progress
	}
	for _, node := range wanting {
		for _, p := range users[node] {
			d.refuse[p] = whoHas(p, s.pods)
		}
	}
}

func older(a, b *corev1.Pod) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
}

// whoHas returns Kubernetes' message about the pods that keep a pod from its volume.
func whoHas(p *corev1.Pod, users []*corev1.Pod) string {
	var others []string
	foreign := 0 // the names of pods in other namespaces must not be revealed
	for _, o := range users {
		switch {
		case o.Spec.NodeName == p.Spec.NodeName:
		case o.Namespace == p.Namespace:
			others = append(others, o.Name)
		default:
			foreign++
		}
	}
	var parts []string
	if len(others) > 0 {
		parts = append(parts, "pod(s) "+strings.Join(others, ", "))
	}
	if foreign > 0 {
		parts = append(parts, fmt.Sprintf("%d pod(s) in different namespaces", foreign))
	}
	if len(parts) == 0 {
		return "Volume is already exclusively attached to one node and can't be attached to another"
	}
	return "Volume is already used by " + strings.Join(parts, " and ")
}
