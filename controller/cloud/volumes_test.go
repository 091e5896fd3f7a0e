package cloud_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

const claimed = "claimRef: {namespace: default, name: data}, persistentVolumeReclaimPolicy: Delete"

// withTwoNodes returns a group of two idle nodes and the first of them, which has the labels example.com/node and example.com/zone.
func withTwoNodes(t *testing.T) (fleet, string) {
	f := startFleet(t, 0, cloud.NodeGroup{Name: "g", Size: 2, Max: 2})
	<-time.After(2 * time.Minute)
	name := controllertest.List(f.ControlPlane, kind.Node, "")[0].Name
	controllertest.Mutate(f.ControlPlane, kind.Node, "", name, func(n *corev1.Node) {
		n.Labels = map[string]string{corev1.LabelHostname: name, "example.com/node": name, "example.com/zone": "z"}
	})
	return f, name
}

func (f fleet) addVolume(spec, key, value string) {
	f.Apply(fmt.Sprintf("{apiVersion: v1, kind: PersistentVolume, metadata: {name: data}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], %s, "+
		"nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: %s, operator: In, values: [%q]}]}]}}}}", spec, key, value))
}

func (f fleet) events(reason string) (messages string) {
	for _, e := range controllertest.List(f.ControlPlane, kind.Event, "") {
		if e.Reason == reason {
			messages += e.Message + "\n"
		}
	}
	return messages
}

func TestLocalVolumeKeepsANode(t *testing.T) {
	const csi = "csi: {driver: example.com, volumeHandle: h}, "
	for name, c := range map[string]struct {
		spec, key string
		stays     bool
	}{
		"built-in":       {"csi: {driver: local.keelson.dev, volumeHandle: h, volumeAttributes: {node: NODE}}, " + claimed, corev1.LabelHostname, true},
		"retained":       {"local: {path: /data}, persistentVolumeReclaimPolicy: Retain", corev1.LabelHostname, true},
		"node-local CSI": {csi + claimed, "example.com/node", true},
		"zonal disk":     {csi + claimed, "example.com/zone", false},
		"never claimed":  {"local: {path: /data}, persistentVolumeReclaimPolicy: Delete", corev1.LabelHostname, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, node := withTwoNodes(t)
				f.addVolume(strings.ReplaceAll(c.spec, "NODE", node), c.key, controllertest.Get(f.ControlPlane, kind.Node, "", node).Labels[c.key])
				<-time.After(2 * time.Hour)
				if c.stays {
					require.Equal(t, "g=1 nodes=1 pods=0", f.sizes(t))
					require.True(t, controllertest.Exists(f.ControlPlane, kind.Node, "", node))
					require.Contains(t, f.events("ScaleDownBlocked"), "it holds the local PersistentVolume data")
					controllertest.Mutate(f.ControlPlane, kind.PersistentVolume, "", "data", func(pv *corev1.PersistentVolume) { pv.Finalizers = nil })
					controllertest.Delete(f.ControlPlane, kind.PersistentVolume, "", "data")
					<-time.After(time.Hour)
				}
				require.Equal(t, "g=0 nodes=0 pods=0", f.sizes(t))
			})
		})
	}
}

func TestVolumeStopsADrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, node := withTwoNodes(t)
		f.addVolume("local: {path: /data}, "+claimed, corev1.LabelHostname, node)
		controllertest.Mutate(f.ControlPlane, kind.Node, "", node, func(n *corev1.Node) {
			n.Spec.Taints = []corev1.Taint{{Key: cloud.Leaving, Value: fmt.Sprint(time.Now().Unix()), Effect: corev1.TaintEffectNoSchedule}}
		})
		<-time.After(time.Minute)
		require.Empty(t, controllertest.Get(f.ControlPlane, kind.Node, "", node).Spec.Taints)
		require.Contains(t, f.events("ScaleDownFailed"), "PersistentVolume data of claim default/data")
	})
}

func TestVolumeKeepsAMachineWithoutNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, node := withTwoNodes(t)
		f.addVolume("local: {path: /data}, "+claimed, corev1.LabelHostname, node)
		controllertest.Delete(f.ControlPlane, kind.Node, "", node)
		<-time.After(2 * time.Hour)
		require.Equal(t, "g=1 nodes=0 pods=0", f.sizes(t))
		require.Contains(t, f.events("ScaleDownBlocked"), "is not a node but stays")
	})
}
