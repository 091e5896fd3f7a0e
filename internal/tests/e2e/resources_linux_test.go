package e2e_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// TestResourcesOnContainerd checks the cgroups of a node with the cgroupfs driver, a resize below usage, and an ephemeral-storage limit.
func TestResourcesOnContainerd(t *testing.T) {
	endpoint := runtimeEndpoint(t)
	ctx := t.Context()
	containers, err := cri.Dial(ctx, endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, containers.Close(context.Background())) }()
	list := func(cpu, memory string) corev1.ResourceList {
		return corev1.ResourceList{"cpu": resource.MustParse(cpu), "memory": resource.MustParse(memory)}
	}
	cluster, stop := startStoppable(t, keelson.Config{StopPods: true, Nodes: []keelson.NodeConfig{{
		Name: "sized", Runtime: containers, Kubelet: kubelet.Config{Capacity: list("4", "2Gi"), SystemReserved: list("1", "1Gi")},
	}}})
	stop = sync.OnceFunc(stop)
	defer stop()
	pods := client.For(cluster.Client(), kind.Pod)
	create := func(name, spec, script, resources string) string {
		_, err := client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`{apiVersion: v1, kind: Pod, metadata: {name: `+name+`, namespace: default}, spec: {`+spec+
			`terminationGracePeriodSeconds: 1, containers: [{name: main, image: "example.com/busybox:1", command: [sh, -c, "`+script+`; exec sleep 1000"], resources: `+resources+`}]}}`))
		require.NoError(t, err)
		pod, err := pods.Get(ctx, "default", name)
		require.NoError(t, err)
		return "pod" + string(pod.UID)
	}
	await := func(name string, done func(*corev1.Pod) bool) {
		require.Eventually(t, func() bool {
			pod, err := pods.Get(ctx, "default", name)
			return err == nil && done(pod)
		}, 3*time.Minute, 200*time.Millisecond, name)
	}
	_, err = os.Stat("/sys/fs/cgroup/cgroup.controllers")
	pick := func(v1, v2 string) string { return map[bool]string{false: v1, true: v2}[err == nil] }
	memory, cpu := pick("/sys/fs/cgroup/memory", "/sys/fs/cgroup"), pick("/sys/fs/cgroup/cpu", "/sys/fs/cgroup")
	limit, usage, weight := pick("memory.limit_in_bytes", "memory.max"), pick("memory.usage_in_bytes", "memory.current"), pick("cpu.shares", "cpu.weight")
	weights := []string{pick("3072", "118"), pick("512", "20"), pick("2", "1")}
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(path...))
		require.NoError(t, err)
		return strings.TrimSpace(string(text))
	}

	old := create("old", "schedulingGates: [{name: wait}], ", "true", "{}")
	require.NoError(t, os.MkdirAll(filepath.Join(memory, "keelson", old), 0o755)) // as an earlier release did
	_, err = pods.Patch(ctx, "default", "old", types.MergePatchType, []byte(`{"spec": {"schedulingGates": null}}`))
	require.NoError(t, err)
	guaranteed := create("guaranteed", "", "true", "{limits: {cpu: 1, memory: 32Mi}}")
	burstable := create("burstable", "", "dd if=/dev/zero of=/dev/shm/held bs=1M count=40", "{requests: {cpu: 500m, memory: 16Mi}, limits: {memory: 128Mi}}")
	create("writer", "", "dd if=/dev/zero of=file bs=1M count=10", "{limits: {ephemeral-storage: 5Mi}}")
	for _, name := range []string{"old", "guaranteed", "burstable"} {
		waitReady(t, cluster.Client(), name)
	}
	const node = "keelson_sized"
	require.Equal(t, "1073741824", read(memory, node, limit))
	require.Equal(t, "33554432", read(memory, node, guaranteed, limit))
	require.NotEqual(t, "0", read(memory, "keelson", old, usage))
	require.Equal(t, weights, []string{read(cpu, node, weight), read(cpu, node, "burstable", weight), read(cpu, node, "besteffort", weight)})

	await("writer", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed && p.Status.Reason == "Evicted" })
	_, err = pods.Patch(ctx, "default", "burstable", types.StrategicMergePatchType,
		[]byte(`{"spec": {"containers": [{"name": "main", "resources": {"limits": {"memory": "32Mi"}}}]}}`), func(r *client.Request) { r.Subresource = "resize" })
	require.NoError(t, err)
	await("burstable", func(p *corev1.Pod) bool {
		return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return strings.Contains(c.Message, "below current usage") })
	})
	require.Equal(t, "134217728", read(memory, node, "burstable", burstable, limit))

	stop()
	require.NoDirExists(t, filepath.Join(memory, "keelson", old))
	require.NoDirExists(t, filepath.Join(memory, node))
}
