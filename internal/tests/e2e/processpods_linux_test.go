package e2e_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// processSite is a cluster with one node that runs pods as processes.
type processSite struct {
	*testing.T
	client  client.Client
	dataDir string
}

func newProcessSite(t *testing.T) processSite {
	dir := t.TempDir()
	cluster := start(t, keelson.Config{DataDir: dir, Listen: "127.0.0.1:0", Nodes: []keelson.NodeConfig{{Name: "n1"}}, StopPods: true})
	return processSite{T: t, client: cluster.Client(), dataDir: dir}
}

func (s processSite) create(name, script string, adjust func(*corev1.PodSpec)) {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
		Spec: corev1.PodSpec{
			NodeName: "n1", RestartPolicy: corev1.RestartPolicyNever, AutomountServiceAccountToken: new(false),
			Containers: []corev1.Container{{Name: "main", Image: "app", Command: []string{"sh", "-ec", script}}},
		},
	}
	if adjust != nil {
		adjust(&pod.Spec)
	}
	_, err := client.For(s.client, kind.Pod).Create(s.Context(), pod)
	require.NoError(s, err)
}

func (s processSite) awaitExit(name string) (exit *corev1.ContainerStateTerminated) {
	require.Eventually(s, func() bool {
		pod, err := client.For(s.client, kind.Pod).Get(s.Context(), "default", name)
		if err == nil && len(pod.Status.ContainerStatuses) > 0 {
			exit = pod.Status.ContainerStatuses[0].State.Terminated
		}
		return exit != nil
	}, 2*time.Minute, 20*time.Millisecond)
	return exit
}

func (s processSite) awaitEvent(pod, reason, text string) {
	require.Eventually(s, func() bool {
		events, err := client.For(s.client, kind.Event).List(s.Context())
		return err == nil && slices.ContainsFunc(events.Items, func(e *corev1.Event) bool {
			return e.InvolvedObject.Name == pod && e.Reason == reason && strings.Contains(e.Message, text)
		})
	}, 2*time.Minute, 20*time.Millisecond, "%s of %s", reason, pod)
}

func TestProcessPodObeysItsLimitsOrIsTold(t *testing.T) {
	s := newProcessSite(t)
	s.create("limited", "exec dd if=/dev/zero of=/dev/null bs=100M count=1", func(spec *corev1.PodSpec) {
		spec.HostPID = true
		spec.Containers[0].Resources.Limits = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("32Mi")}
	})
	s.awaitEvent("limited", "FieldsIgnored", "processes: spec.hostPID")
	if reason := s.awaitExit("limited").Reason; reason != "OOMKilled" {
		require.Equal(t, "Completed", reason)
		s.awaitEvent("limited", "FieldsIgnored", `cannot enforce the limits of container "main"`)
	}
}

func TestProcessPodDoesNotSeeTheDataDir(t *testing.T) {
	testenv.NeedMountNamespace(t)
	s := newProcessSite(t)
	s.create("curious", `ls -A "`+s.dataDir+`" >/dev/termination-log`, nil)
	exit := s.awaitExit("curious")
	require.Zero(t, exit.ExitCode)
	require.Empty(t, exit.Message)
}

func TestProcessPodsAndPodSecurity(t *testing.T) {
	s, proceed := newProcessSite(t), filepath.Join(t.TempDir(), "proceed")
	enforce := func(level string) {
		_, err := client.For(s.client, kind.Namespace).Mutate(t.Context(), "", "default", func(ns *corev1.Namespace) error {
			ns.Labels["pod-security.kubernetes.io/enforce"] = level
			return nil
		})
		require.NoError(t, err)
	}
	s.create("earlier", "until test -e "+proceed+"; do sleep 0.1; done", nil)
	s.awaitEvent("earlier", "Started", "")

	enforce("baseline")
	s.create("bound", "true", nil)
	s.awaitEvent("bound", "FailedCreatePodSandBox", "enforces the Pod Security level baseline")
	s.create("unbound", "true", func(spec *corev1.PodSpec) { spec.NodeName = "" })
	s.awaitEvent("unbound", "FailedScheduling", "Pod Security level baseline")
	require.NoError(t, os.WriteFile(proceed, nil, 0o600))
	require.Zero(t, s.awaitExit("earlier").ExitCode)

	enforce("privileged")
	require.Zero(t, s.awaitExit("bound").ExitCode)
	require.Zero(t, s.awaitExit("unbound").ExitCode)
}
