package volumes_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
)

// startDriver starts a cluster with nodes a and b, in zones with these names, and a storage system.
func startDriver(t *testing.T, cfg csitest.Config) (*controllertest.ControlPlane, *csitest.Storage) {
	cfg.Dir = t.TempDir()
	cp, s := controllertest.New(t), csitest.New(cfg)
	require.NoError(t, volumebinding.New(cp.Manager))
	require.NoError(t, volumeprotection.New(cp.Manager))
	require.NoError(t, volumeattachment.New(cp.Manager))
	require.NoError(t, volumedriver.New(cp.Manager, volumedriver.Config{Name: csitest.Name, Controller: s}))
	cp.Start()
	cp.Apply(`{apiVersion: v1, kind: Namespace, metadata: {name: kube-system}}`)
	for _, name := range []string{"a", "b"} {
		s.Node("id-"+name, map[string]string{"example.com/zone": name})
		cp.Apply(fmt.Sprintf(`
{apiVersion: v1, kind: Node, metadata: {name: %[1]s, labels: {example.com/zone: %[1]s}}, status: {conditions: [{type: Ready, status: "True"}]}}
---
{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: %[1]s}, spec: {drivers: [{name: %[2]s, nodeID: id-%[1]s, topologyKeys: [example.com/zone]}]}}`, name, csitest.Name))
	}
	cp.Apply(fmt.Sprintf(`
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: fast}, provisioner: %[1]s, allowVolumeExpansion: true, parameters: {speed: high, csi.storage.k8s.io/fstype: xfs}}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: kept}, provisioner: %[1]s, reclaimPolicy: Retain}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: late}, provisioner: %[1]s, volumeBindingMode: WaitForFirstConsumer}`, csitest.Name))
	cp.Idle()
	return cp, s
}

func apply(cp *controllertest.ControlPlane, name, class, rest string) *corev1.PersistentVolumeClaim {
	cp.Apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s}, spec: {storageClassName: %s, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}%s}}`, name, class, rest))
	return settled(cp, name)
}

// settled waits for retries to finish.
func settled(cp *controllertest.ControlPlane, name string) *corev1.PersistentVolumeClaim {
	<-time.After(20 * time.Second)
	return controllertest.Get(cp, kind.PersistentVolumeClaim, "default", name)
}

// once makes the first call of a method fail, before or after its work.
func once(method string, done bool, err error) csitest.Fault {
	return func(_ context.Context, c csitest.Call, after bool) error {
		if c.Method != method || after != done || err == nil {
			return nil
		}
		out := err
		err = nil
		return out
	}
}

func provisioningFailures(cp *controllertest.ControlPlane) []string {
	var out []string
	for _, e := range controllertest.List(cp, kind.Event, "default") {
		if e.Reason == "ProvisioningFailed" {
			out = append(out, e.Message)
		}
	}
	return out
}

func TestLifeOfAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{NoNodeExpansion: true})
		d := controllertest.Get(cp, kind.CSIDriver, "", csitest.Name)
		require.True(t, *d.Spec.AttachRequired && *d.Spec.StorageCapacity)

		c := apply(cp, "data", "fast", "")
		require.Equal(t, corev1.ClaimBound, c.Status.Phase)
		require.Equal(t, []string{persistent.ClaimFinalizer}, c.Finalizers)
		v := controllertest.Get(cp, kind.PersistentVolume, "", c.Spec.VolumeName)
		require.Equal(t, s.Volumes(), []string{v.Spec.CSI.VolumeHandle})
		require.Equal(t, map[string]string{"speed": "high"}, v.Spec.CSI.VolumeAttributes)
		require.Equal(t, "xfs", v.Spec.CSI.FSType)
		zone := v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0]

		cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: ` + zone + `, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`)
		cp.Idle()
		require.Equal(t, []string{"id-" + zone}, s.Attached(v.Spec.CSI.VolumeHandle))
		a := controllertest.List(cp, kind.VolumeAttachment, "")[0]
		require.True(t, a.Status.Attached)
		require.Contains(t, a.Status.AttachmentMetadata, csitest.AttachmentKey)

		controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
			c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("3Gi")
		})
		c = settled(cp, "data")
		require.Equal(t, "3Gi", c.Status.Capacity.Storage().String())
		require.Empty(t, c.Status.Conditions)
		require.Empty(t, c.Status.AllocatedResourceStatuses)

		controllertest.Delete(cp, kind.Pod, "default", "web", client.GracePeriod(0))
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Idle()
		require.Empty(t, controllertest.List(cp, kind.VolumeAttachment, ""))
		require.Empty(t, controllertest.List(cp, kind.PersistentVolume, ""))
		require.Empty(t, s.Volumes())
	})
}

// TestNothingIsLeftBehind deletes claims while their driver does not respond.
func TestNothingIsLeftBehind(t *testing.T) {
	for _, done := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cp, s := startDriver(t, csitest.Config{})
			s.SetFault(func(_ context.Context, c csitest.Call, after bool) error {
				if c.Method == "CreateVolume" && after == done {
					return status.Error(codes.Unavailable, "the line is cut")
				}
				return nil
			})
			require.Equal(t, corev1.ClaimPending, apply(cp, "data", "fast", "").Status.Phase)
			require.Contains(t, provisioningFailures(cp)[0], "the line is cut")
			controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
			<-time.After(time.Minute)
			require.True(t, controllertest.Exists(cp, kind.PersistentVolumeClaim, "default", "data"), "nobody knows whether there is a volume")
			s.SetFault(nil)
			<-time.After(10 * time.Minute)
			require.False(t, controllertest.Exists(cp, kind.PersistentVolumeClaim, "default", "data"))
			require.Empty(t, controllertest.List(cp, kind.PersistentVolume, ""))
			require.Empty(t, s.Volumes())
		})
	}
}

func TestARefusalHoldsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{Capacity: 1 << 20})
		require.Equal(t, corev1.ClaimPending, apply(cp, "data", "fast", "").Status.Phase)
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Idle()
		require.False(t, controllertest.Exists(cp, kind.PersistentVolumeClaim, "default", "data"))
		tries := len(slices.DeleteFunc(s.Calls(), func(c csitest.Call) bool { return c.Method != "CreateVolume" }))
		require.Less(t, tries, 8, "there is a pause between them")
	})
}

func TestRetainedVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		name := apply(cp, "data", "kept", "").Spec.VolumeName
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Idle()
		require.Equal(t, corev1.VolumeReleased, controllertest.Get(cp, kind.PersistentVolume, "", name).Status.Phase)
		controllertest.Delete(cp, kind.PersistentVolume, "", name)
		cp.Idle()
		require.Empty(t, controllertest.List(cp, kind.PersistentVolume, ""))
		require.Len(t, s.Volumes(), 1)
	})
}

func TestClones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		source := apply(cp, "data", "fast", "")
		c := apply(cp, "copy", "fast", ", dataSource: {kind: PersistentVolumeClaim, name: data}")
		require.Equal(t, corev1.ClaimBound, c.Status.Phase)
		handle := controllertest.Get(cp, kind.PersistentVolume, "", source.Spec.VolumeName).Spec.CSI.VolumeHandle
		calls := slices.DeleteFunc(s.Calls(), func(c csitest.Call) bool { return c.Method != "CreateVolume" })
		require.Equal(t, handle, calls[len(calls)-1].Request.(*csi.CreateVolumeRequest).VolumeContentSource.GetVolume().VolumeId)

		require.Equal(t, corev1.ClaimPending, apply(cp, "other", "fast", ", dataSource: {kind: PersistentVolumeClaim, name: absent}").Status.Phase)
		require.Contains(t, provisioningFailures(cp), `failed to provision volume with StorageClass "fast": error getting PVC absent (namespace "default") from api server`)
	})
}

func TestSecretsOfAClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		cp.Apply(`
{apiVersion: v1, kind: Secret, metadata: {name: key-of-data}, stringData: {password: open}}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: secret}, provisioner: ` + csitest.Name + `, parameters: {
  csi.storage.k8s.io/provisioner-secret-name: "key-of-${pvc.name}", csi.storage.k8s.io/provisioner-secret-namespace: "${pvc.namespace}",
  csi.storage.k8s.io/node-stage-secret-name: stage, csi.storage.k8s.io/node-stage-secret-namespace: "${pvc.namespace}"}}`)
		c := apply(cp, "data", "secret", "")
		v := controllertest.Get(cp, kind.PersistentVolume, "", c.Spec.VolumeName)
		require.Equal(t, &corev1.SecretReference{Namespace: "default", Name: "stage"}, v.Spec.CSI.NodeStageSecretRef)
		require.Nil(t, v.Spec.CSI.NodePublishSecretRef)
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Idle()
		seen := map[string]map[string]string{}
		for _, c := range s.Calls() {
			if r, ok := c.Request.(interface{ GetSecrets() map[string]string }); ok {
				seen[c.Method] = r.GetSecrets()
			}
		}
		key := map[string]string{"password": "open"}
		require.Equal(t, map[string]map[string]string{"CreateVolume": key, "DeleteVolume": key}, seen)
	})
}

// TestTheFirstPodsNode has no capacity where the scheduler wants the volume, so the scheduler must choose again.
func TestTheFirstPodsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		const selected = "volume.kubernetes.io/selected-node"
		choose := func(name string) *corev1.PersistentVolumeClaim {
			controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) { c.Annotations = map[string]string{selected: name} })
			return settled(cp, "data")
		}
		apply(cp, "data", "late", "")
		s.SetFault(once("CreateVolume", false, status.Error(codes.ResourceExhausted, "full")))
		require.NotContains(t, choose("a").Annotations, selected)
		require.NotContains(t, choose("gone").Annotations, selected)
		v := controllertest.Get(cp, kind.PersistentVolume, "", choose("b").Spec.VolumeName)
		require.Equal(t, []string{"b"}, v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values)
	})
}

func TestWhatIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, _ := startDriver(t, csitest.Config{Capacity: 3 << 30})
		left := func() map[string]string {
			out := map[string]string{}
			for _, c := range controllertest.List(cp, kind.CSIStorageCapacity, "kube-system") {
				if c.StorageClassName == "fast" {
					out[c.NodeTopology.MatchLabels["example.com/zone"]] = c.Capacity.String()
				}
			}
			return out
		}
		require.Equal(t, map[string]string{"a": "3Gi", "b": "3Gi"}, left())
		v := controllertest.Get(cp, kind.PersistentVolume, "", apply(cp, "data", "fast", "").Spec.VolumeName)
		want := map[string]string{"a": "3Gi", "b": "3Gi"}
		want[v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0]] = "2Gi"
		require.Equal(t, want, left())
		controllertest.Delete(cp, kind.StorageClass, "", "fast")
		cp.Idle()
		require.Empty(t, left())
	})
}

// TestASizeThatIsTooLarge lets a claim request too much, and then less.
func TestASizeThatIsTooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, _ := startDriver(t, csitest.Config{Capacity: 4 << 30})
		apply(cp, "data", "fast", "")
		ask := func(size string) corev1.PersistentVolumeClaimStatus {
			controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
				c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(size)
			})
			return settled(cp, "data").Status
		}
		s := ask("9Gi")
		require.Equal(t, corev1.PersistentVolumeClaimControllerResizeInfeasible, s.AllocatedResourceStatuses[corev1.ResourceStorage])
		require.Equal(t, "9Gi", s.AllocatedResources.Storage().String())
		s = ask("2Gi")
		require.Equal(t, corev1.PersistentVolumeClaimNodeResizePending, s.AllocatedResourceStatuses[corev1.ResourceStorage])
		require.Len(t, s.Conditions, 1)
		require.Equal(t, corev1.PersistentVolumeClaimFileSystemResizePending, s.Conditions[0].Type)
		require.Equal(t, "1Gi", s.Capacity.Storage().String(), "the node's agent has to do its part")
	})
}

func TestConfig(t *testing.T) {
	cp := controllertest.New(t)
	s := csitest.New(csitest.Config{})
	for _, c := range []volumedriver.Config{{Controller: s}, {Name: "a b", Controller: s}, {Name: "d"}, {Name: "d", Controller: s, Workers: -1}} {
		require.Error(t, volumedriver.New(cp.Manager, c), "%+v", c.Name)
	}
}

func TestAttributesOfAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		for _, tier := range []string{"silver", "gold"} {
			cp.Apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: %s}, driverName: %s, parameters: {%s: %[1]s}}`, tier, csitest.Name, csitest.Mutable))
		}
		cp.Apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: odd}, driverName: %s, parameters: {color: red}}`, csitest.Name))
		apply(cp, "data", "fast", ", volumeAttributesClassName: silver")
		id := s.Volumes()[0]
		require.Equal(t, "silver", s.Parameters(id)[csitest.Mutable])
		want := func(class string) corev1.PersistentVolumeClaimStatus {
			controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeAttributesClassName = &class })
			return settled(cp, "data").Status
		}
		require.Equal(t, corev1.PersistentVolumeClaimModifyVolumeInfeasible, want("odd").ModifyVolumeStatus.Status)
		require.Equal(t, corev1.PersistentVolumeClaimModifyVolumePending, want("absent").ModifyVolumeStatus.Status)
		require.Nil(t, want("silver").ModifyVolumeStatus, "all is as it was")
		st := want("gold")
		require.Equal(t, "gold", *st.CurrentVolumeAttributesClassName)
		require.Nil(t, st.ModifyVolumeStatus)
		require.Empty(t, st.Conditions)
		require.Equal(t, "gold", s.Parameters(id)[csitest.Mutable])
	})
}

func TestProvisioningWaitsForTheSelectedNodesTopology(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		cp.Apply(`{apiVersion: v1, kind: Node, metadata: {name: c, labels: {example.com/zone: c}}}`)
		apply(cp, "data", "late", "")
		controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
			c.Annotations = map[string]string{"volume.kubernetes.io/selected-node": "c"}
		})
		require.Equal(t, corev1.ClaimPending, settled(cp, "data").Status.Phase)
		require.Empty(t, s.Volumes())
		require.Contains(t, provisioningFailures(cp)[0], "the selected node c has no topology")

		s.Node("id-c", map[string]string{"example.com/zone": "c"})
		cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: c},
  spec: {drivers: [{name: ` + csitest.Name + `, nodeID: id-c, topologyKeys: [example.com/zone]}]}}`)
		cp.Idle()
		v := controllertest.Get(cp, kind.PersistentVolume, "", settled(cp, "data").Spec.VolumeName)
		require.Equal(t, []string{"c"}, v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values)
	})
}

func TestProvisioningWaitsForANodeThatTheClassAllows(t *testing.T) {
	for _, mode := range []string{"Immediate", "WaitForFirstConsumer"} {
		synctest.Test(t, func(t *testing.T) {
			cp, s := startDriver(t, csitest.Config{})
			cp.Apply(`{apiVersion: v1, kind: Node, metadata: {name: c, labels: {example.com/zone: c}}}`)
			cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: c}, provisioner: ` + csitest.Name + `,
  volumeBindingMode: ` + mode + `, allowedTopologies: [{matchLabelExpressions: [{key: example.com/zone, values: [c]}]}]}`)
			apply(cp, "data", "c", "")
			if mode != "Immediate" {
				controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "data", func(c *corev1.PersistentVolumeClaim) {
					c.Annotations = map[string]string{"volume.kubernetes.io/selected-node": "c"}
				})
			}
			require.Equal(t, corev1.ClaimPending, settled(cp, "data").Status.Phase, mode)
			require.Empty(t, s.Volumes())
			require.Contains(t, provisioningFailures(cp)[0], "no node has a topology")

			s.Node("id-c", map[string]string{"example.com/zone": "c"})
			cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: c},
  spec: {drivers: [{name: ` + csitest.Name + `, nodeID: id-c, topologyKeys: [example.com/zone]}]}}`)
			v := controllertest.Get(cp, kind.PersistentVolume, "", settled(cp, "data").Spec.VolumeName)
			require.Equal(t, []string{"c"}, v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values)
		})
	}
}

func TestDetachUsesTheHandleThatWasAttached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, s := startDriver(t, csitest.Config{})
		v := controllertest.Get(cp, kind.PersistentVolume, "", apply(cp, "data", "kept", "").Spec.VolumeName)
		zone := v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0]
		cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: web},
  spec: {nodeName: ` + zone + `, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`)
		cp.Idle()
		controllertest.Delete(cp, kind.PersistentVolume, "", v.Name)
		controllertest.Mutate(cp, kind.PersistentVolume, "", v.Name, func(v *corev1.PersistentVolume) { v.Finalizers = nil })
		cp.Apply(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: ` + v.Name + `},
  spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: ` + csitest.Name + `, volumeHandle: other}}}`)
		controllertest.Delete(cp, kind.Pod, "default", "web", client.GracePeriod(0))
		settled(cp, "data")
		require.Empty(t, s.Attached(v.Spec.CSI.VolumeHandle))
	})
}
