package daemonset

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

var epoch = time.Unix(1e9, 0)

func node(name string, taints ...corev1.Taint) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"disk": "fast"}}, Spec: corev1.NodeSpec{Taints: taints}}
}

// pod is "NODE HASH", ready for an hour, unless changed.
func pod(name string, change ...func(*corev1.Pod)) *corev1.Pod {
	var on, hash string
	_, _ = fmt.Sscan(name, &on, &hash)
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.NewTime(epoch.Add(-time.Hour)), Labels: map[string]string{appsv1.ControllerRevisionHashLabelKey: hash}}}
	p.Spec.NodeName = on
	p.Status.Phase = corev1.PodRunning
	p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(epoch.Add(-time.Hour))}}
	for _, f := range change {
		f(p)
	}
	return p
}

func unready(p *corev1.Pod) { p.Status.Conditions[0].Status = corev1.ConditionFalse }
func going(p *corev1.Pod)   { p.DeletionTimestamp = &metav1.Time{Time: epoch} }
func failed(p *corev1.Pod)  { p.Status.Phase = corev1.PodFailed }

func TestPlan(t *testing.T) {
	set := func(unavailable, surge string) *appsv1.DaemonSet {
		u, s := intstr.Parse(unavailable), intstr.Parse(surge)
		return &appsv1.DaemonSet{Spec: appsv1.DaemonSetSpec{UpdateStrategy: appsv1.DaemonSetUpdateStrategy{
			Type: appsv1.RollingUpdateDaemonSetStrategyType, RollingUpdate: &appsv1.RollingUpdateDaemonSet{MaxUnavailable: &u, MaxSurge: &s},
		}}}
	}
	three := []*corev1.Node{node("a"), node("b"), node("c")}
	for name, tt := range map[string]struct {
		set    *appsv1.DaemonSet
		nodes  []*corev1.Node
		pods   []*corev1.Pod
		held   time.Duration
		create []string
		remove []string
	}{
		"new":                      {set: set("1", "0"), nodes: three, create: []string{"a", "b", "c"}},
		"one is missing":           {set: set("1", "0"), nodes: three, pods: []*corev1.Pod{pod("a new"), pod("c new")}, create: []string{"b"}},
		"one is still going":       {set: set("1", "0"), nodes: three[:1], pods: []*corev1.Pod{pod("a new", going)}},
		"two on a node":            {set: set("1", "0"), nodes: three[:1], pods: []*corev1.Pod{pod("a new"), pod("a new 2", func(p *corev1.Pod) { p.CreationTimestamp.Time = epoch })}, remove: []string{"a new 2"}},
		"failed":                   {set: set("1", "0"), nodes: three[:1], pods: []*corev1.Pod{pod("a new", failed)}, remove: []string{"a new"}},
		"failed again":             {set: set("1", "0"), nodes: three[:1], pods: []*corev1.Pod{pod("a new", failed)}, held: time.Second},
		"one at a time":            {set: set("1", "0"), nodes: three, pods: []*corev1.Pod{pod("a old"), pod("b old"), pod("c old")}, remove: []string{"a old"}},
		"two thirds at a time":     {set: set("50%", "0"), nodes: three, pods: []*corev1.Pod{pod("a old"), pod("b old"), pod("c old")}, remove: []string{"a old", "b old"}},
		"one is replaced":          {set: set("1", "0"), nodes: three, pods: []*corev1.Pod{pod("a new", unready), pod("b old"), pod("c old")}},
		"broken ones go at once":   {set: set("1", "0"), nodes: three, pods: []*corev1.Pod{pod("a old", unready), pod("b old", unready), pod("c old")}, remove: []string{"a old", "b old"}},
		"surge":                    {set: set("0", "1"), nodes: three, pods: []*corev1.Pod{pod("a old"), pod("b old"), pod("c old")}, create: []string{"a"}},
		"surge, the new one waits": {set: set("0", "1"), nodes: three, pods: []*corev1.Pod{pod("a old"), pod("a new", unready), pod("b old"), pod("c old")}},
		"surge, it is ready":       {set: set("0", "1"), nodes: three[:2], pods: []*corev1.Pod{pod("a old"), pod("a new"), pod("b old")}, create: []string{"b"}, remove: []string{"a old"}},
		"the surge was turned off": {
			set: set("1", "0"), nodes: three, remove: []string{"b old"},
			pods: []*corev1.Pod{pod("a old"), pod("b old"), pod("b new", unready), pod("c old")},
		},
		"tainted": {set: set("1", "0"), nodes: []*corev1.Node{
			node("a", corev1.Taint{Key: "x", Effect: corev1.TaintEffectNoSchedule}), node("b", corev1.Taint{Key: "x", Effect: corev1.TaintEffectNoExecute}),
			node("c", corev1.Taint{Key: corev1.TaintNodeNotReady, Effect: corev1.TaintEffectNoExecute}),
		}, pods: []*corev1.Pod{pod("a new"), pod("b new")}, create: []string{"c"}, remove: []string{"b new"}},
		"for a node that is gone": {set: set("1", "0"), pods: []*corev1.Pod{newPodFor("z")}, remove: []string{"for z"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := plan(tt.set, tt.nodes, tt.pods, "new", map[string]time.Duration{"a": tt.held}, elapsed.Instant{Time: epoch})
			var removed []string
			for _, p := range d.remove {
				removed = append(removed, p.Name)
			}
			require.Equal(t, tt.create, slices.Clone(d.create))
			require.Equal(t, tt.remove, removed)
		})
	}
	ds := set("1", "0")
	ds.Spec.MinReadySeconds = 3600 + 60
	ds.Spec.Template.Spec.NodeSelector = map[string]string{"disk": "fast"}
	slow := node("slow")
	slow.Labels = nil
	d := plan(ds, append(three, slow), []*corev1.Pod{pod("a new"), pod("b old"), pod("slow new")}, "new", nil, elapsed.Instant{Time: epoch})
	require.Equal(t, appsv1.DaemonSetStatus{DesiredNumberScheduled: 3, CurrentNumberScheduled: 2, NumberReady: 2, UpdatedNumberScheduled: 1, NumberUnavailable: 3}, d.status)
	require.Equal(t, time.Minute, d.again, "until the first has been ready for long enough")
}

// newPodFor is a pod that the scheduler has not seen yet.
func newPodFor(on string) *corev1.Pod {
	p := newPod(&appsv1.DaemonSet{Spec: appsv1.DaemonSetSpec{Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"a": "b"}}}}}, "new", on)
	p.Name = "for " + on
	return p
}

func TestBackoff(t *testing.T) {
	ds := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Name: "agent", UID: "1", Generation: 1}}
	var b backoff
	now := epoch
	require.Empty(t, b.left(ds, now))
	var waits []time.Duration
	for range 12 {
		b.replace(ds, "a", now)
		wait := b.left(ds, now)["a"]
		waits = append(waits, wait)
		now = now.Add(wait)
		require.Empty(t, b.left(ds, now))
	}
	require.Equal(t, []time.Duration{time.Second, 2 * time.Second, 4 * time.Second}, waits[:3])
	require.Equal(t, 15*time.Minute, waits[11])
	b.replace(ds, "a", now)
	changed := ds.DeepCopy()
	changed.Generation = 2
	require.Empty(t, b.left(changed, now), "another template may work")
	require.Empty(t, b.left(ds, now.Add(time.Hour)))
	b.replace(ds, "a", now)
	require.Equal(t, time.Second, b.left(ds, now)["a"], "that was long ago")
}

func TestPodOverridesTimeLimitsOfTolerations(t *testing.T) {
	ds := &appsv1.DaemonSet{}
	ds.Annotations = map[string]string{appsv1.DeprecatedTemplateGeneration: "3"}
	ds.Spec.Template.Labels = map[string]string{}
	limited := corev1.Toleration{
		Key: corev1.TaintNodeUnreachable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute,
		TolerationSeconds: new(int64(5)),
	}
	ds.Spec.Template.Spec.Tolerations = []corev1.Toleration{limited}
	p := newPod(ds, "hash", "n1")
	require.ElementsMatch(t, ownTaints, p.Spec.Tolerations)
	require.Equal(t, map[string]string{"controller-revision-hash": "hash", "pod-template-generation": "3"}, p.Labels)
}
