package e2e_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

const beforeTheDiskIsFull = `
{apiVersion: v1, kind: Namespace, metadata: {name: doomed}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: doomed}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: db, volumeMounts: [{name: data, mountPath: /data}]}]}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
{apiVersion: v1, kind: Service, metadata: {name: db, namespace: doomed}, spec: {selector: {app: db}, ports: [{port: 80}]}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: job, namespace: doomed}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: any}]}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: foreground}
spec: {selector: {matchLabels: {app: f}}, template: {metadata: {labels: {app: f}}, spec: {containers: [{name: c, image: any}]}}}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: orphan}
spec: {selector: {matchLabels: {app: o}}, template: {metadata: {labels: {app: o}}, spec: {containers: [{name: c, image: any}]}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: graceful}, spec: {containers: [{name: c, image: any}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: held, finalizers: [example.com/hold]}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ships.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: ships, kind: Ship}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: example.com/v1, kind: Ship, metadata: {name: mary}}
`

func TestEverythingCanBeDeletedOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk, rt := t.Context(), &store.MemoryDisk{}, talkative()
		cluster := start(t, keelson.Config{
			Nodes:  []keelson.NodeConfig{{Name: "node", Runtime: rt}},
			Member: &keelson.MemberConfig{Name: "a", Peers: []store.Peer{{Name: "a", Addr: "a"}}, Listener: memnet.Listen("a"), Disk: disk},
		})
		c := cluster.Client()
		applied, err := client.Apply(ctx, c, cluster.Kinds(), []byte(beforeTheDiskIsFull))
		require.NoError(t, err)
		time.Sleep(time.Minute)
		pods, maps := client.For(c, kind.Pod), client.For(c, kind.ConfigMap)
		db, err := pods.Get(ctx, "doomed", "db-0")
		require.NoError(t, err)
		data := mounted(t, rt, db, "/data")
		require.DirExists(t, data)

		disk.SetFull(true)
		time.Sleep(10 * time.Minute) // longer than leases last and than pods tolerate a dead node
		_, err = maps.Create(ctx, configMap("new"), client.InNamespace("default"))
		require.ErrorContains(t, err, "free space on it")
		_, err = maps.Mutate(ctx, "default", "held", func(m *corev1.ConfigMap) error { m.Data = map[string]string{"a": "b"}; return nil })
		require.ErrorContains(t, err, "free space on it")
		node, err := client.For(c, kind.Node).Get(ctx, "", "node")
		require.NoError(t, err)
		require.Empty(t, node.Spec.Taints)

		policies := map[string]metav1.DeletionPropagation{"foreground": metav1.DeletePropagationForeground, "orphan": metav1.DeletePropagationOrphan}
		var deleted []client.Request
		for _, obj := range applied {
			if obj.GetNamespace() == "doomed" || obj.GetName() == "mary" {
				continue // these are deleted with their namespace and their CRD
			}
			req := client.Request{Verb: client.Delete, Namespace: obj.GetNamespace(), Name: obj.GetName()}
			for _, k := range cluster.Kinds().All() {
				if k.GroupVersionKind() == obj.GetObjectKind().GroupVersionKind() {
					req.Kind = k
				}
			}
			if policy, ok := policies[req.Name]; ok {
				req.Delete.PropagationPolicy = &policy
			}
			_, err := c.Do(ctx, &req)
			require.NoError(t, err, req.Name)
			deleted = append(deleted, client.Request{Verb: client.Get, Kind: req.Kind, Namespace: req.Namespace, Name: req.Name})
		}
		_, err = maps.Mutate(ctx, "default", "held", func(m *corev1.ConfigMap) error { m.Finalizers = nil; return nil })
		require.NoError(t, err)
		time.Sleep(3 * time.Minute)
		require.Len(t, deleted, 6)
		for _, req := range deleted {
			_, err := c.Do(ctx, &req)
			require.True(t, apierrors.IsNotFound(err), "%s: %v", req.Name, err)
		}
		left, err := pods.List(ctx)
		require.NoError(t, err)
		require.Len(t, left.Items, 1, "the orphan")
		require.Empty(t, left.Items[0].OwnerReferences)
		volumes, err := client.For(c, kind.PersistentVolume).List(ctx)
		require.NoError(t, err)
		require.Empty(t, volumes.Items)
		require.NoDirExists(t, data)
	})
}
