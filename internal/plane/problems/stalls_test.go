package problems

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// deletedPod has a finalizer, and the label app=db.
func deletedPod(age, grace time.Duration) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Labels: map[string]string{"app": "db"}, Finalizers: []string{"example.com/hold"},
		DeletionTimestamp: ago(age - grace), DeletionGracePeriodSeconds: new(int64(grace / time.Second)),
	}}
}

func returning(objects ...kind.Instance) func() *stoppingUnits {
	return func() *stoppingUnits { return newStoppingUnits(objects) }
}

func TestDeletions(t *testing.T) {
	const stuck = "DeletionStuck after 40s"
	judge := func(obj kind.Instance, stopping ...kind.Instance) string {
		return verdict(judgeDeletion(cluster, obj, returning(stopping...), now))
	}
	require.Empty(t, judge(deletedPod(stallTime-time.Second, 0)))
	require.Equal(t, stuck, judge(deletedPod(stallTime, 0)))
	require.Empty(t, judge(deletedPod(time.Hour, 2*time.Hour)), "it is stopping")
	require.Empty(t, judge(deletedPod(time.Hour, 0), deletedPod(time.Hour, 2*time.Hour)), "it waits for one that is stopping")
	require.Equal(t, stuck, judge(deletedPod(time.Hour, 0), deletedPod(time.Second, time.Minute)), "that one is unrelated")
}

func TestAWorkloadIsAProblemOnlyWithoutProgress(t *testing.T) {
	l, at := newLedger(history{}, now), now
	set := &appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{Replicas: new(int32(3))}}
	set.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"app": "db"}}
	problemsAfter := func(d time.Duration, ready, updated int32, stopping ...kind.Instance) int {
		set.Status.ReadyReplicas, set.Status.UpdatedReplicas = ready, updated
		findings := judgeWorkload(cluster, workloadOf(set), returning(stopping...))
		l.record(ref{}, findings, at)
		require.Empty(t, atOnce(findings, at), "one look does not show a lack of progress")
		at = at.Add(d)
		l.advance(at)
		return len(l.current())
	}
	require.Zero(t, problemsAfter(stallTime-time.Second, 1, 0))
	require.Zero(t, problemsAfter(stallTime-time.Second, 2, 0))
	require.Zero(t, problemsAfter(time.Hour, 2, 0, deletedPod(0, time.Hour)))
	require.Zero(t, problemsAfter(stallTime-time.Second, 2, 1))
	require.Equal(t, 1, problemsAfter(time.Second, 2, 1))
	require.Equal(t, 1, problemsAfter(time.Second, 1, 1, deletedPod(0, time.Hour)), "deleting a pod repairs nothing yet")
	require.Zero(t, problemsAfter(time.Hour, 3, 1))

	require.Empty(t, stoppingKeys(deletedPod(0, 30*time.Second)))

	daemons := &appsv1.DaemonSet{Status: appsv1.DaemonSetStatus{DesiredNumberScheduled: 2, NumberReady: 1}}
	require.Equal(t, "ObjectUnhealthy after 5m0s", verdict(judgeWorkload(cluster, workloadOf(daemons), returning())))
	surging := &appsv1.Deployment{Status: appsv1.DeploymentStatus{Replicas: 2, ReadyReplicas: 1}}
	surging.Spec.ProgressDeadlineSeconds = new(int32(3600))
	require.Equal(t, "ObjectUnhealthy after 30m0s", verdict(judgeWorkload(cluster, workloadOf(surging), returning())))
}
