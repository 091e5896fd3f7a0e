package statefulset

import (
	"fmt"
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

// one is the pod at an ordinal, of a revision, and "ready", "unready", "going" or "ended".
func one(ordinal int, revision, state string) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("web-", ordinal), Labels: map[string]string{appsv1.ControllerRevisionHashLabelKey: revision}}}
	p.Status.Phase = corev1.PodRunning
	ready := corev1.ConditionTrue
	switch state {
	case "unready":
		ready = corev1.ConditionFalse
	case "going":
		p.DeletionTimestamp = &metav1.Time{Time: epoch}
	case "ended":
		p.Status.Phase, ready = corev1.PodSucceeded, corev1.ConditionFalse
	}
	p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready, LastTransitionTime: metav1.NewTime(epoch.Add(-time.Hour))}}
	return p
}

func TestPlan(t *testing.T) {
	set := func(replicas int32, change ...func(*appsv1.StatefulSetSpec)) *appsv1.StatefulSet {
		s := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: appsv1.StatefulSetSpec{Replicas: &replicas}}
		s.Spec.UpdateStrategy = appsv1.StatefulSetUpdateStrategy{Type: appsv1.RollingUpdateStatefulSetStrategyType, RollingUpdate: &appsv1.RollingUpdateStatefulSetStrategy{}}
		for _, f := range change {
			f(&s.Spec)
		}
		return s
	}
	parallel := func(s *appsv1.StatefulSetSpec) { s.PodManagementPolicy = appsv1.ParallelPodManagement }
	partition := func(n int32) func(*appsv1.StatefulSetSpec) {
		return func(s *appsv1.StatefulSetSpec) { s.UpdateStrategy.RollingUpdate.Partition = &n }
	}
	two := func(s *appsv1.StatefulSetSpec) {
		s.UpdateStrategy.RollingUpdate.MaxUnavailable = new(intstr.FromInt32(2))
	}
	percent := func(value string) func(*appsv1.StatefulSetSpec) {
		return func(s *appsv1.StatefulSetSpec) {
			s.UpdateStrategy.RollingUpdate.MaxUnavailable = new(intstr.FromString(value))
		}
	}
	outdated := []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "ready"), one(2, "old", "ready")}
	from5 := func(s *appsv1.StatefulSetSpec) { s.Ordinals = &appsv1.StatefulSetOrdinals{Start: 5} }
	byHand := func(s *appsv1.StatefulSetSpec) {
		s.UpdateStrategy = appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType}
	}
	for name, tt := range map[string]struct {
		set  *appsv1.StatefulSet
		pods []*corev1.Pod
		want string // what is made, replaced and deleted
	}{
		"new":                       {set(3), nil, "[0:new] [] []"},
		"new, together":             {set(3, parallel), nil, "[0:new 1:new 2:new] [] []"},
		"the first is not ready":    {set(3), []*corev1.Pod{one(0, "new", "unready")}, "[] [] []"},
		"the first is ready":        {set(3), []*corev1.Pod{one(0, "new", "ready")}, "[1:new] [] []"},
		"one is missing":            {set(3), []*corev1.Pod{one(0, "new", "ready"), one(2, "new", "ready")}, "[1:new] [] []"},
		"other numbers":             {set(1, from5), []*corev1.Pod{one(0, "new", "ready")}, "[5:new] [] []"},
		"one ended":                 {set(1), []*corev1.Pod{one(0, "new", "ended")}, "[] [web-0] []"},
		"too many":                  {set(1), []*corev1.Pod{one(0, "new", "ready"), one(1, "new", "ready"), one(2, "new", "ready")}, "[] [] [web-2]"},
		"too many, one is going":    {set(1), []*corev1.Pod{one(0, "new", "ready"), one(1, "new", "ready"), one(2, "new", "going")}, "[] [] []"},
		"too many, together":        {set(1, parallel), []*corev1.Pod{one(0, "new", "ready"), one(1, "new", "ready"), one(2, "new", "ready")}, "[] [] [web-2 web-1]"},
		"too many, the last broken": {set(1), []*corev1.Pod{one(0, "new", "ready"), one(1, "new", "ready"), one(2, "new", "unready")}, "[] [] [web-2]"},
		"too many, one ended":       {set(1), []*corev1.Pod{one(0, "new", "ready"), one(1, "new", "ended"), one(2, "new", "ready")}, "[] [] [web-2]"},
		"update":                    {set(3), []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "ready"), one(2, "old", "ready")}, "[] [web-2] []"},
		"update, the last is new":   {set(3), []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "ready"), one(2, "new", "ready")}, "[] [web-1] []"},
		"update, the last waits":    {set(3), []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "ready"), one(2, "new", "unready")}, "[] [] []"},
		"update, two at a time":     {set(3, two), []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "ready"), one(2, "old", "ready")}, "[] [web-2 web-1] []"},
		"percentages round down":    {set(3, percent("50%")), outdated, "[] [web-2] []"},
		"but not to zero":           {set(3, percent("1%")), outdated, "[] [web-2] []"},
		"update of a part":          {set(3, partition(2)), []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "ready"), one(2, "new", "ready")}, "[] [] []"},
		"made below the partition":  {set(3, partition(2)), []*corev1.Pod{one(1, "old", "ready"), one(2, "new", "ready")}, "[0:old] [] []"},
		"update by hand":            {set(1, byHand), []*corev1.Pod{one(0, "old", "ready")}, "[] [] []"},
		"broken ones, together":     {set(3, parallel), []*corev1.Pod{one(0, "old", "unready"), one(1, "old", "ready"), one(2, "old", "ready")}, "[] [web-0] []"},
		"not one of the set's":      {set(0), []*corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Name: "web-01"}}, {ObjectMeta: metav1.ObjectMeta{Name: "other"}}}, "[] [] []"},
	} {
		t.Run(name, func(t *testing.T) {
			d := plan(tt.set, tt.pods, "old", "new", elapsed.Instant{Time: epoch})
			made, removed, retired := []string{}, []string{}, []string{}
			for _, c := range d.create {
				made = append(made, fmt.Sprint(c.ordinal, ":", c.revision))
			}
			for _, p := range d.remove {
				removed = append(removed, p.Name)
			}
			for _, p := range d.retire {
				retired = append(retired, p.Name)
			}
			require.Equal(t, tt.want, fmt.Sprint(made, removed, retired))
		})
	}
	status := plan(set(3), []*corev1.Pod{one(0, "old", "ready"), one(1, "old", "going"), one(2, "new", "unready")}, "old", "new", elapsed.Instant{Time: epoch}).status
	require.Equal(t, appsv1.StatefulSetStatus{Replicas: 3, ReadyReplicas: 2, AvailableReplicas: 1, CurrentReplicas: 1, UpdatedReplicas: 1, CurrentRevision: "old", UpdateRevision: "new"}, status)
	status = plan(set(1), []*corev1.Pod{one(0, "new", "ready")}, "old", "new", elapsed.Instant{Time: epoch}).status
	require.Equal(t, "new", status.CurrentRevision, "the update is complete")
}
