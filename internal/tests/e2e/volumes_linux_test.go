package e2e_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// nestedPod reads its volumes after its ConfigMap has changed.
const nestedPod = `
{apiVersion: v1, kind: ConfigMap, metadata: {name: app, namespace: default}, data: {version: "1", key: hidden}}
---
{apiVersion: v1, kind: Secret, metadata: {name: tls, namespace: default}, stringData: {key: secret}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: default}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: nested, namespace: default}
spec:
  restartPolicy: Never
  volumes:
  - {name: app, configMap: {name: app, items: [{key: version, path: ./conf/version}, {key: key, path: key}]}}
  - {name: api, projected: {sources: [{downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}}]}}
  - {name: tls, secret: {secretName: tls}}
  - {name: data, persistentVolumeClaim: {claimName: data}}
  containers:
  - name: main
    image: example.com/busybox:1
    command:
    - sh
    - -c
    - |
      exec > /dev/termination-log 2>&1
      until grep -q 2 /etc/app/conf/version; do sleep 0.1; done
      cat /etc/app/conf/tls/key /etc/app/key /var/run/secrets/key /var/run/secrets/kubernetes.io/serviceaccount/namespace
      touch /etc/app/data/rows && ls /etc/app/data
    volumeMounts:
    - {name: tls, mountPath: /etc/app/conf/tls}
    - {name: tls, mountPath: /etc/app/key, subPath: key}
    - {name: app, mountPath: /etc/app}
    - {name: data, mountPath: /etc/app/data, subPath: sub/}
    - {name: tls, mountPath: /var/run/secrets}
    - {name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}
`

func lastWordsOf(t *testing.T, c client.Client, name string) (message string) {
	pollUntil(t, name+" has ended", func() bool {
		pod, err := client.For(c, kind.Pod).Get(t.Context(), "default", name)
		require.NoError(t, err)
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if ended {
			message = pod.Status.ContainerStatuses[0].State.Terminated.Message
		}
		return ended
	})
	return message
}

func nestedVolumesWork(t *testing.T, cluster *keelson.Cluster) {
	applyManifest(t, cluster, nestedPod)
	waitReady(t, cluster.Client(), "nested")
	applyManifest(t, cluster, `{apiVersion: v1, kind: ConfigMap, metadata: {name: app, namespace: default}, data: {version: "2", key: changed}}`)
	require.Equal(t, "secretsecretsecretdefaultrows\n", lastWordsOf(t, cluster.Client(), "nested"))
}

func TestNestedVolumesOfProcesses(t *testing.T) {
	testenv.NeedMountNamespace(t)
	nestedVolumesWork(t, start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "n"}}, StopPods: true}))
}

func TestStandardLayoutOnContainerd(t *testing.T) {
	endpoint := runtimeEndpoint(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	containers, err := cri.Dial(ctx, endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, containers.Close(context.Background())) }()
	node, machine := keelson.NodeConfig{Name: "standard", Runtime: containers}, t.TempDir()
	standardBelow(t, machine, &node.Kubelet)
	cluster, stop := startStoppable(t, keelson.Config{Nodes: []keelson.NodeConfig{node}, StopPods: true})
	defer stop()
	nestedVolumesWork(t, cluster)
	oneMatch(t, machine+"/var/lib/kubelet/pods/*/volumes/*/pvc-*/mount/sub/rows")
	require.FileExists(t, oneMatch(t, machine+"/var/log/containers/nested_default_main-*.log"))

	applyManifest(t, cluster, `
apiVersion: v1
kind: Pod
metadata: {name: modes, namespace: default}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, fsGroup: 123}
  volumes: [{name: memory, emptyDir: {medium: Memory}}, {name: api, projected: {sources: [{serviceAccountToken: {path: token}}]}}]
  containers:
  - name: main
    image: example.com/busybox:1
    command: [sh, -c, "stat -L -c '%u %g %a' /memory /api/token > /dev/termination-log"]
    volumeMounts: [{name: memory, mountPath: /memory, subPath: new}, {name: api, mountPath: /api}]`)
	require.Equal(t, "0 123 3777\n1000 123 640\n", lastWordsOf(t, cluster.Client(), "modes"))
}
