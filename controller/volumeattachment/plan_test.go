package volumeattachment

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const volume corev1.UniqueVolumeName = "kubernetes.io/csi/d^v"

func podOn(node, name string, age int) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(int64(1000-age), 0)}, Spec: corev1.PodSpec{NodeName: node}}
}

// attachedTo returns an attachment to node a, which is attached, "new" or "going".
func attachedTo(how string) *storagev1.VolumeAttachment {
	a := &storagev1.VolumeAttachment{Spec: storagev1.VolumeAttachmentSpec{NodeName: "a"}, Status: storagev1.VolumeAttachmentStatus{Attached: how != "new"}}
	if how == "going" {
		a.DeletionTimestamp = new(metav1.Unix(1, 0))
	}
	return a
}

// nodeWith returns a ready node whose status has the volume as "listed" or "in use", or a node that is "silent" or "out of service".
func nodeWith(words string) *corev1.Node {
	n := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
	if strings.Contains(words, "silent") {
		n.Status.Conditions[0].Status = corev1.ConditionUnknown
	}
	if strings.Contains(words, "listed") {
		n.Status.VolumesAttached = []corev1.AttachedVolume{{Name: volume}}
	}
	if strings.Contains(words, "in use") {
		n.Status.VolumesInUse = []corev1.UniqueVolumeName{volume}
	}
	if strings.Contains(words, "out of service") {
		n.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}
	}
	return n
}

func show(d decision) string {
	var out []string
	for _, n := range d.unlist {
		out = append(out, "unlist "+n)
	}
	for _, a := range d.detach {
		verb := "detach "
		if d.force[a.Spec.NodeName] {
			verb = "force "
		}
		out = append(out, verb+a.Spec.NodeName)
	}
	for _, n := range d.list {
		out = append(out, "list "+n)
	}
	for _, n := range d.attach {
		out = append(out, "attach "+n)
	}
	why := map[string]string{}
	for p, reason := range d.refuse {
		why[p.Name] = reason
	}
	for _, p := range slices.Sorted(maps.Keys(why)) {
		out = append(out, p+": "+why[p])
	}
	if d.after > 0 {
		out = append(out, fmt.Sprint("after ", d.after))
	}
	return strings.Join(out, "; ")
}

func TestDecide(t *testing.T) {
	const taken = "Volume is already exclusively attached to one node and can't be attached to another"
	for _, c := range []struct {
		name   string
		shared bool
		pods   []*corev1.Pod
		has    []*storagev1.VolumeAttachment
		nodes  map[string]string
		idle   time.Duration // of all that have it
		want   string
	}{
		{name: "nobody wants it"},
		{name: "a pod comes", pods: []*corev1.Pod{podOn("a", "p", 1)}, nodes: map[string]string{"a": ""}, want: "attach a"},
		{name: "its node is gone", pods: []*corev1.Pod{podOn("a", "p", 1)}},
		{name: "the driver is at it", pods: []*corev1.Pod{podOn("a", "p", 1)}, has: []*storagev1.VolumeAttachment{attachedTo("new")}, nodes: map[string]string{"a": ""}},
		{name: "it is there", pods: []*corev1.Pod{podOn("a", "p", 1)}, has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": ""}, want: "list a"},
		{name: "all is done", pods: []*corev1.Pod{podOn("a", "p", 1)}, has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "listed, in use"}},
		{name: "it comes back while it goes", pods: []*corev1.Pod{podOn("a", "p", 1)}, has: []*storagev1.VolumeAttachment{attachedTo("going")}, nodes: map[string]string{"a": "listed"}, want: "unlist a"},
		{name: "somebody removed the attachment", nodes: map[string]string{"a": "listed"}, want: "unlist a"},

		{name: "two nodes at once: the older pod is first", pods: []*corev1.Pod{podOn("a", "young", 1), podOn("b", "old", 2)}, nodes: map[string]string{"a": "", "b": ""},
			want: "attach b; young: Volume is already used by pod(s) old"},
		{name: "two pods of a node", pods: []*corev1.Pod{podOn("a", "p", 1), podOn("a", "q", 2)}, nodes: map[string]string{"a": ""}, want: "attach a"},
		{name: "many nodes", shared: true, pods: []*corev1.Pod{podOn("a", "young", 1), podOn("b", "old", 2)}, nodes: map[string]string{"a": "", "b": ""}, want: "attach b; attach a"},
		{name: "another pod has it", pods: []*corev1.Pod{podOn("a", "p", 1), podOn("b", "q", 2)}, has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "listed", "b": ""},
			want: "q: Volume is already used by pod(s) p"},
		{name: "another node still has it mounted", pods: []*corev1.Pod{podOn("b", "q", 2)}, has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "listed, in use", "b": ""},
			want: "q: " + taken},
		{name: "another node gives it back", pods: []*corev1.Pod{podOn("b", "q", 2)}, has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "listed", "b": ""}, want: "detach a"},
		{name: "another node is being detached", pods: []*corev1.Pod{podOn("b", "q", 2)}, has: []*storagev1.VolumeAttachment{attachedTo("going")}, nodes: map[string]string{"a": "", "b": ""}},

		{name: "mounted for nobody", has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "listed, in use"}, idle: time.Hour},
		{name: "unmounted by a silent node", has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "silent, listed"}, want: "detach a"},
		{name: "mounted by a silent node", has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "silent, in use"}, idle: time.Minute, want: "after 5m0s"},
		{name: "and for long", has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "silent, in use"}, idle: 6 * time.Minute, want: "force a"},
		{name: "by a node that is gone", has: []*storagev1.VolumeAttachment{attachedTo("")}, idle: 2 * time.Minute, want: "after 4m0s"},
		{name: "and for long, too", has: []*storagev1.VolumeAttachment{attachedTo("")}, idle: 6 * time.Minute, want: "force a"},
		{name: "out of service", has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "silent, in use, out of service"}, want: "force a"},
		{name: "a silent node with a pod", pods: []*corev1.Pod{podOn("a", "p", 1)}, has: []*storagev1.VolumeAttachment{attachedTo("")}, nodes: map[string]string{"a": "silent, listed, in use, out of service"}, idle: time.Hour},
	} {
		now := time.Unix(5000, 0)
		s := &state{name: volume, exclusive: !c.shared, pods: c.pods, attached: c.has, nodes: map[string]*corev1.Node{}, idle: map[string]time.Time{}}
		for name, words := range c.nodes {
			s.nodes[name] = nodeWith(words)
		}
		for _, a := range c.has {
			s.idle[a.Spec.NodeName] = now.Add(-c.idle)
		}
		require.Equal(t, c.want, show(decide(s, now)), c.name)
	}
}
