package e2e_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// podsOnContainerd exit by themselves. Their last output is their termination message.
const podsOnContainerd = `
apiVersion: v1
kind: Pod
metadata: {name: once, namespace: default}
spec:
  restartPolicy: Never
  volumes: [{name: shared, emptyDir: {}}]
  initContainers:
  - {name: first, image: "example.com/busybox:1", command: [sh, -c, "echo $GREETING > /shared/a"], env: [{name: GREETING, value: hello}], volumeMounts: [{name: shared, mountPath: /shared}]}
  containers:
  - {name: main, image: "example.com/busybox:1", command: [sh, -c, "cat /shared/a > /dev/termination-log"], volumeMounts: [{name: shared, mountPath: /shared}]}
---
apiVersion: v1
kind: Pod
metadata: {name: host, namespace: default}
spec:
  restartPolicy: Never
  hostNetwork: true
  containers: [{name: main, image: "example.com/busybox:1", command: [sh, -c, "hostname > /dev/termination-log"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: privileged, namespace: default}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: example.com/busybox:1
    command: [sh, -c, "grep CapEff /proc/self/status > /dev/termination-log; mount -t tmpfs none /tmp && echo mounted >> /dev/termination-log"]
    securityContext: {privileged: true}
---
apiVersion: v1
kind: Pod
metadata: {name: confined, namespace: default}
spec:
  restartPolicy: Never
  securityContext: {seccompProfile: {type: RuntimeDefault}, sysctls: [{name: net.core.somaxconn, value: "1234"}]}
  containers:
  - name: main
    image: example.com/busybox:1
    command:
    - sh
    - -c
    - |
      exec > /dev/termination-log 2>&1
      grep -w Seccomp: /proc/self/status
      echo 1 > /proc/sys/kernel/panic || echo refused
      wc -c < /proc/keys
      cat /proc/sys/net/core/somaxconn
---
apiVersion: v1
kind: Pod
metadata: {name: group, namespace: default}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, runAsGroup: 3000, fsGroup: 2000, runAsNonRoot: true}
  volumes:
  - {name: disk, emptyDir: {}}
  - {name: memory, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  - {name: secret, secret: {secretName: hidden, defaultMode: 0400}}
  containers:
  - name: main
    image: example.com/busybox:1
    command:
    - sh
    - -c
    - |
      exec > /dev/termination-log 2>&1
      id -u; id -g; id -G
      mkdir /disk/sub && stat -c '%g %a' /disk/sub
      grep -c ' /memory tmpfs ' /proc/mounts
      df -k /memory | awk 'END {print $2}'
      touch /memory/mine && touch /below/mine && echo written
      grep -c ' /secret tmpfs ro' /proc/mounts
      cat /secret/word
    volumeMounts:
    - {name: disk, mountPath: /disk}
    - {name: disk, mountPath: /below, subPath: a/b}
    - {name: memory, mountPath: /memory}
    - {name: secret, mountPath: /secret}
---
apiVersion: v1
kind: Pod
metadata: {name: names, namespace: default}
spec:
  restartPolicy: Never
  subdomain: db
  hostAliases: [{ip: 10.1.2.3, hostnames: [alias]}]
  dnsPolicy: None
  dnsConfig: {nameservers: [192.0.2.1], searches: [example.org], options: [{name: ndots, value: "1"}]}
  containers: [{name: main, image: "example.com/busybox:1", command: [sh, -c, "(tail -n 2 /etc/hosts | cut -f 2-; cat /etc/resolv.conf) > /dev/termination-log"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: again, namespace: default}
spec:
  restartPolicy: Never
  volumes: [{name: notes, emptyDir: {}}]
  initContainers:
  - {name: first, image: "example.com/busybox:1", command: [sh, -c, "echo x >> /notes/runs; echo \"RUNS='$(wc -l < /notes/runs)'\" > /notes/env"], volumeMounts: [{name: notes, mountPath: /notes}]}
  containers:
  - name: main
    image: example.com/busybox:1
    env: [{name: RUNS, valueFrom: {fileKeyRef: {volumeName: notes, path: env, key: RUNS}}}]
    command: [sh, -c, "[ $RUNS = 2 ] || exit 42; echo $RUNS > /dev/termination-log"]
    restartPolicy: Never
    restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [42]}}]
---
apiVersion: v1
kind: Pod
metadata: {name: root, namespace: default}
spec:
  securityContext: {runAsNonRoot: true}
  containers: [{name: main, image: "example.com/busybox:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: users, namespace: default}
spec:
  restartPolicy: Never
  hostUsers: false
  securityContext: {fsGroup: 2000}
  volumes: [{name: disk, emptyDir: {}}, {name: secret, secret: {secretName: hidden}}]
  containers:
  - name: main
    image: example.com/busybox:1
    command: [sh, -c, "(awk '{print $1, $2 % 65536, $3}' /proc/self/uid_map; touch /disk/mine; stat -L -c '%u %g' /disk /below/mine /secret/word) > /dev/termination-log"]
    volumeMounts: [{name: disk, mountPath: /disk}, {name: disk, mountPath: /below, subPath: .}, {name: secret, mountPath: /secret}]
---
apiVersion: v1
kind: Pod
metadata: {name: sized, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: main, image: "example.com/busybox:1", command: [sleep, "1000"], resources: {limits: {cpu: 200m}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  resources: {limits: {memory: 64Mi}}
  containers:
  - name: web
    image: example.com/busybox:1
    command: [sh, -c, "echo hello; exec httpd -f -p 80 -h /bin"]
    readinessProbe: {exec: {command: [wget, -q, -O, /dev/null, "http://127.0.0.1/busybox"]}, periodSeconds: 1}
`

// limitsOnContainerd checks the cgroup of a pod with a pod-level limit, and that of a pod whose only container is resized above and below
// its earlier limit.
func limitsOnContainerd(t *testing.T, c client.Client) {
	waitReady(t, c, "sized")
	pods := client.For(c, kind.Pod)
	limit := func(name string, files ...string) string { // for cgroup v1 and v2
		pod, err := pods.Get(t.Context(), "default", name)
		require.NoError(t, err)
		for _, file := range files {
			if text, err := os.ReadFile("/sys/fs/cgroup/" + fmt.Sprintf(file, pod.UID)); err == nil {
				return strings.Fields(string(text))[0]
			}
		}
		return ""
	}
	memory := []string{"memory/keelson_n/burstable/pod%s/memory.limit_in_bytes", "keelson_n/burstable/pod%s/memory.max"}
	require.Equal(t, "67108864", limit("web", memory...))
	resize := func(r *client.Request) { r.Subresource = "resize" }
	_, err := pods.Patch(t.Context(), "default", "web", types.StrategicMergePatchType, []byte(`{"spec": {"resources": {"limits": {"memory": "128Mi"}}}}`), resize)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return limit("web", memory...) == "134217728" }, time.Minute, 100*time.Millisecond)
	for cpu, want := range map[string]string{"400m": "40000", "100m": "10000"} {
		_, err := pods.Patch(t.Context(), "default", "sized", types.StrategicMergePatchType,
			[]byte(`{"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "`+cpu+`"}, "limits": {"cpu": "`+cpu+`"}}}]}}`),
			resize)
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			return limit("sized", "cpu/keelson_n/burstable/pod%s/cpu.cfs_quota_us", "keelson_n/burstable/pod%s/cpu.max") == want
		}, time.Minute, 100*time.Millisecond, cpu)
		require.Eventually(t, func() bool {
			pod, err := pods.Get(t.Context(), "default", "sized")
			return err == nil && pod.Status.ContainerStatuses[0].Resources.Limits.Cpu().String() == cpu
		}, time.Minute, 100*time.Millisecond, cpu)
	}
}

// TestPodsOnContainerd runs pods as containers. CONTAINER_RUNTIME_ENDPOINT specifies the runtime; .ci/containerd sets one up, with the
// image.
func TestPodsOnContainerd(t *testing.T) {
	endpoint := runtimeEndpoint(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	containers, err := cri.Dial(ctx, endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, containers.Close(context.Background())) }()
	cluster, stop := startStoppable(t, keelson.Config{Nodes: []keelson.NodeConfig{{
		Name: "n", Runtime: containers, Kubelet: kubelet.Config{AllowedUnsafeSysctls: []string{"net.core.*"}, CgroupDriver: "cgroupfs"},
	}}, StopPods: true})
	defer stop()
	_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte("{apiVersion: v1, kind: Secret, metadata: {name: hidden, namespace: default}, stringData: {word: open}}"))
	require.NoError(t, err)
	_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(podsOnContainerd))
	require.NoError(t, err)
	waitReady(t, cluster.Client(), "web")
	limitsOnContainerd(t, cluster.Client())
	logs, err := cluster.Client().(client.Streamer).Logs(ctx, "default", "web", corev1.PodLogOptions{})
	require.NoError(t, err)
	text, err := io.ReadAll(logs)
	require.NoError(t, err)
	require.NoError(t, logs.Close())
	require.Equal(t, "hello\n", string(text))

	machine, err := os.Hostname()
	require.NoError(t, err)
	for name, want := range map[string]string{
		"once":       "hello\n",
		"host":       machine + "\n",
		"privileged": "CapEff:\t[0-9a-f]+\nmounted\n",
		"confined":   "Seccomp:\t2\n.*Read-only file system\nrefused\n0\n1234\n",
		"group":      "1000\n3000\n3000 2000\n2000 2755\n1\n1024\nwritten\n1\nopen",
		"again":      "2\n",
		"names":      "names.db.default.svc.cluster.local\tnames\nalias\nsearch example.org\nnameserver 192.0.2.1\noptions ndots:1\n",
	} {
		var last *corev1.Pod
		require.Eventually(t, func() bool {
			last, err = client.For(cluster.Client(), kind.Pod).Get(ctx, "default", name)
			require.NoError(t, err)
			return last.Status.Phase == corev1.PodSucceeded || last.Status.Phase == corev1.PodFailed
		}, time.Minute, 100*time.Millisecond, name)
		require.Regexp(t, "^"+want+"$", last.Status.ContainerStatuses[0].State.Terminated.Message, name)
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	require.NoError(t, err)
	require.NotContains(t, string(mounts), "/subpaths/", "only containers have parts of volumes")
	for name, want := range map[string]string{"root": "image will run as root", "users": "does not support user namespaces"} {
		require.Eventually(t, func() bool {
			pod, err := client.For(cluster.Client(), kind.Pod).Get(ctx, "default", name)
			require.NoError(t, err)
			if pod.Status.Phase == corev1.PodSucceeded { // containerd 2 can do it
				require.Equal(t, "0 0 65536\n0 2000\n0 2000\n0 2000\n", pod.Status.ContainerStatuses[0].State.Terminated.Message)
				return name == "users"
			}
			events, err := client.For(cluster.Client(), kind.Event).List(ctx, client.InNamespace("default"))
			require.NoError(t, err)
			return slices.ContainsFunc(events.Items, func(e *corev1.Event) bool {
				return e.InvolvedObject.Name == name && e.Type == corev1.EventTypeWarning && strings.Contains(e.Message, want)
			})
		}, time.Minute, 100*time.Millisecond, name)
	}
}
