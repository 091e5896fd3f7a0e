package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// lineage creates units of one kind, in one namespace and with one owner, that are pinned to the target a.
type lineage struct{ kind unitKind }

func newLineage() *lineage { return &lineage{} }

// unit returns a unit that waits if its fence is 0.
func (l *lineage) unit(uid, predecessor types.UID, fence, memory, gpus int64) *Unit {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: string(uid), UID: uid}}
	pod.OwnerReferences = []metav1.OwnerReference{{UID: "set", Controller: new(true)}}
	name := corev1.NodeSelectorRequirement{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{"a"}}
	required := &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{name}}}}
	pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}}
	if fence != 0 {
		pod.Spec.NodeName = "a"
	}
	u := newUnit(pod, pod)
	u.key.kind, u.Requests = &l.kind, Resources{Memory: memory, Others: map[corev1.ResourceName]int64{"gpu": gpus}}
	u.Traits = Traits{Predecessor: predecessor, Fence: fence}
	return u
}

func TestSuccessorAndPredecessorCountAsTheLarger(t *testing.T) {
	l := newLineage()
	old, assumed, bound := l.unit("old", "", 1, 5, 1), l.unit("new", "old", 0, 3, 2), l.unit("new", "old", 2, 3, 2)
	both := (&Target{}).With(old).With(assumed).replace(assumed, bound)
	for name, c := range map[string]struct {
		target       *Target
		memory, gpus int64
	}{
		"both":                    {both, 5, 2},
		"in the other order":      {(&Target{}).With(bound).With(old), 5, 2},
		"without the predecessor": {both.Without(old.Key()), 3, 2},
		"without the successor":   {both.Without(bound.Key()), 5, 1},
		"without either":          {both.Keep(func(*Unit) bool { return false }), 0, 0},
		"bound again since":       {both.replace(old, l.unit("old", "", 3, 5, 1)), 8, 3},
		"assumed again since":     {both.Without(old.Key()).With(l.unit("old", "", 0, 5, 1)), 8, 3},
	} {
		require.Equal(t, []int64{c.memory, c.gpus}, []int64{c.target.Requested.Memory, c.target.Requested.Others["gpu"]}, name)
	}
}

func TestSuccessorIsVerified(t *testing.T) {
	l := newLineage()
	for name, c := range map[string]struct {
		change    func(a, b *Target, old *Unit)
		objection string
	}{
		"valid":             {func(*Target, *Target, *Unit) {}, ""},
		"another target":    {func(a, b *Target, _ *Unit) { a.Units, b.Units = nil, a.Units }, "is not there"},
		"another namespace": {func(_, _ *Target, old *Unit) { old.key.Namespace = "other" }, "is not there"},
		"another kind":      {func(_, _ *Target, old *Unit) { old.key.kind = &unitKind{} }, "is not there"},
		"another owner":     {func(_, _ *Target, old *Unit) { old.Pod.OwnerReferences[0].UID = "other" }, "another owner"},
		"a chain":           {func(_, _ *Target, old *Unit) { old.Predecessor = "older" }, "is one itself"},
		"a second one":      {func(a, _ *Target, _ *Unit) { *a = *a.With(l.unit("rival", "old", 0, 1, 0)) }, "another successor"},
	} {
		old := l.unit("old", "", 1, 5, 0)
		a, b := (&Target{Name: "a"}).With(old), &Target{Name: "b"}
		c.change(a, b, old)
		shared := NewSnapshot([]*Target{a, b})
		cycle := NewCycle(l.unit("new", "old", 0, 5, 0), shared)
		v := cycle.preFilterInPlace()
		if c.objection != "" {
			require.NotNil(t, v, name)
			require.Contains(t, v.Reason, c.objection, name)
			continue
		}
		require.Nil(t, v, name)
		require.Zero(t, cycle.Snapshot.Targets[0].Requested.Memory)
		require.Same(t, a, shared.Targets[0])
	}
}
