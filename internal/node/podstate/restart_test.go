package podstate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// TestRestartRules lets the container a of a pod exit, with its own restart rules. The other container keeps running.
func TestRestartRules(t *testing.T) {
	const (
		retriable = `restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]`
		fatal     = `restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: NotIn, values: [0, 42]}}]`
		all       = `restartPolicy: Never, restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [42]}}]`
	)
	for _, tc := range []struct {
		container string
		policy    corev1.RestartPolicy
		code      int32
		want      string
	}{
		{"", corev1.RestartPolicyNever, 1, "wait"},
		{"restartPolicy: Always", corev1.RestartPolicyNever, 0, "start a/1"},
		{"restartPolicy: OnFailure", corev1.RestartPolicyNever, 1, "start a/1"},
		{"restartPolicy: OnFailure", corev1.RestartPolicyAlways, 0, "wait"},
		{"restartPolicy: Never", corev1.RestartPolicyAlways, 1, "wait"},
		{retriable, corev1.RestartPolicyAlways, 42, "start a/1"},
		{retriable, corev1.RestartPolicyAlways, 1, "wait"},
		{fatal, corev1.RestartPolicyNever, 1, "start a/1"},
		{fatal, corev1.RestartPolicyNever, 42, "wait"},
		{all, corev1.RestartPolicyNever, 1, "wait"},
		{all, corev1.RestartPolicyNever, 42, "stop b-0(30s)"},
	} {
		pod := podWith(t, "terminationGracePeriodSeconds: 30\ncontainers: [{name: a, "+tc.container+"}, {name: b}]")
		pod.Spec.RestartPolicy = tc.policy
		o := emptyObserved()
		o.Sandboxes, o.Containers = oneSandbox, []Container{ended("a", 0, tc.code), running("b", 0)}
		got := testMachine().Next(&Desired{Pod: pod}, o, epoch)
		require.Equal(t, tc.want, brief(got), "%s %s %d", tc.container, tc.policy, tc.code)
	}

	// The other containers have exited, and neither that nor their own policy ends the pod.
	pod := podWith(t, "restartPolicy: Never\ninitContainers: [{name: i}]\ncontainers: [{name: a, "+all+"}, {name: b}]")
	o := emptyObserved()
	o.Sandboxes, o.Containers = oneSandbox, []Container{ended("i", 0, 0), ended("a", 0, 42), ended("b", 0, 143)}
	step := testMachine().Next(&Desired{Pod: pod}, o, epoch)
	require.Equal(t, "remove [i-0 b-0 a-0]", brief(step))
	require.Equal(t, 10*time.Second, step.Delay)
	o.Crashes["a"] = Crash{step.Delay}
	require.Equal(t, "wait 10s", brief(testMachine().Next(&Desired{Pod: pod}, o, epoch)), "the next time it waits")
	_, over := o.outcome(pod)
	require.False(t, over)
	o.Containers = nil
	require.Equal(t, "start i/0", brief(testMachine().Next(&Desired{Pod: pod}, o, epoch)))
}

func podWith(t *testing.T, spec string) *corev1.Pod {
	pod := &corev1.Pod{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &pod.Spec), spec)
	return pod
}
