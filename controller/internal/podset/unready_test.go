package podset

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestUnready(t *testing.T) {
	pod := func(node string, s corev1.PodStatus) *corev1.Pod {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: corev1.PodSpec{NodeName: node}, Status: s}
	}
	is := func(t corev1.PodConditionType, s corev1.ConditionStatus) corev1.PodStatus {
		return corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: t, Status: s, Reason: "Unschedulable", Message: "no room"}}}
	}
	container := func(s corev1.ContainerState) corev1.PodStatus {
		return corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: "ok", Ready: true}, {Name: "c", State: s}}}
	}
	ready := pod("n", is(corev1.PodReady, corev1.ConditionTrue))
	for _, c := range []struct {
		pod  *corev1.Pod
		want string
	}{
		{ready, ""},
		{pod("", corev1.PodStatus{Phase: corev1.PodFailed}), ""},
		{pod("", is(corev1.PodScheduled, corev1.ConditionFalse)), "1 of 2 pods not ready; p has no node: Unschedulable: no room"},
		{pod("", corev1.PodStatus{}), "1 of 2 pods not ready; p has no node yet"},
		{pod("n", is(corev1.PodReady, corev1.ConditionFalse)), "1 of 2 pods not ready; p on n"},
		{pod("n", container(corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}})),
			"1 of 2 pods not ready; p on n: container c is waiting: ImagePullBackOff"},
		{pod("n", corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
			Name: "c", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
			LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 2}},
		}}}), "1 of 2 pods not ready; p on n: container c is waiting: CrashLoopBackOff; it exited with code 2"},
		{pod("n", container(corev1.ContainerState{Running: &corev1.ContainerStateRunning{}})),
			"1 of 2 pods not ready; p on n: container c is running but not ready"},
		{pod("n", container(corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3}})),
			"1 of 2 pods not ready; p on n: container c exited with code 3"},
	} {
		require.Equal(t, c.want, Unready([]*corev1.Pod{ready, c.pod}))
	}
}
