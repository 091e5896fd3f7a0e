package volumes_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

const (
	disk  = "\n---\napiVersion: v1\nkind: PersistentVolume\nspec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /d}}\nmetadata: "
	claim = "\n---\napiVersion: v1\nkind: PersistentVolumeClaim\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\nmetadata: "
)

func startBinding(t *testing.T) *controllertest.ControlPlane {
	cp := controllertest.New(t)
	require.NoError(t, volumebinding.New(cp.Manager))
	return cp
}

func phases(cp *controllertest.ControlPlane) map[string]string {
	out := map[string]string{}
	for _, v := range controllertest.List(cp, kind.PersistentVolume, "") {
		out[v.Name] = string(v.Status.Phase)
	}
	for _, c := range controllertest.List(cp, kind.PersistentVolumeClaim, "") {
		out[c.Name] = string(c.Status.Phase) + " " + c.Spec.VolumeName
	}
	return out
}

func TestLifeOfABinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startBinding(t)
		cp.Start()
		cp.Apply(claim + "{name: data}")
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Pending "}, phases(cp))
		cp.Apply(disk + "{name: disk}")
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Bound disk", "disk": "Bound"}, phases(cp))
		c, v := controllertest.Get(cp, kind.PersistentVolumeClaim, "default", "data"), controllertest.Get(cp, kind.PersistentVolume, "", "disk")
		require.Equal(t, map[string]string{persistent.BindCompleted: "yes", persistent.BoundByController: "yes"}, c.Annotations)
		require.Equal(t, map[string]string{persistent.BoundByController: "yes"}, v.Annotations)
		require.Equal(t, "2Gi", c.Status.Capacity.Storage().String())
		require.Equal(t, v.Spec.AccessModes, c.Status.AccessModes)
		require.Equal(t, c.UID, v.Spec.ClaimRef.UID)

		// The data is kept, for a user who removes the claim from the volume.
		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Apply(claim + "{name: data}")
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Pending ", "disk": "Released"}, phases(cp))
		controllertest.Mutate(cp, kind.PersistentVolume, "", "disk", func(v *corev1.PersistentVolume) { v.Spec.ClaimRef = nil })
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Bound disk", "disk": "Bound"}, phases(cp))

		controllertest.Delete(cp, kind.PersistentVolume, "", "disk")
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Lost disk"}, phases(cp))
	})
}

// TestHalfMadeBindingsAreCompleted interrupts each write of a binding once, with and without its effect, and lets another controller
// resume.
func TestHalfMadeBindingsAreCompleted(t *testing.T) {
	for _, f := range []controllertest.Fault{
		{Kind: kind.PersistentVolume.Kind()}, {Kind: kind.PersistentVolume.Kind(), Subresource: "status"},
		{Kind: kind.PersistentVolumeClaim.Kind()}, {Kind: kind.PersistentVolumeClaim.Kind(), Subresource: "status"},
	} {
		for _, lost := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				cp := startBinding(t)
				f.Verb, f.Count, f.LoseReply = client.Update, 1, lost
				if !lost {
					f.Err = apierrors.NewInternalError(errors.New("injected"))
				}
				cp.Start()
				cp.Apply(disk + "{name: disk}" + disk + "{name: spare}")
				cp.Idle()
				hit := cp.Faults.Inject(f)
				cp.Apply(claim + "{name: data}")
				<-time.After(time.Minute)
				cp.Idle()
				require.Equal(t, 1, hit.Hits())
				require.Equal(t, map[string]string{"data": "Bound disk", "disk": "Bound", "spare": "Available"}, phases(cp), "%v %v", f.Kind, f.Subresource)
			})
		}
	}
}

func TestEachVolumeHasOneClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startBinding(t)
		cp.Start()
		cp.Apply(disk + "{name: a}" + claim + "{name: one}" + claim + "{name: two}" + disk + "{name: b}" + claim + "{name: three}")
		cp.Idle()
		bound := map[string]string{}
		waiting := 0
		for _, c := range controllertest.List(cp, kind.PersistentVolumeClaim, "default") {
			if c.Spec.VolumeName == "" {
				waiting++
				continue
			}
			require.Empty(t, bound[c.Spec.VolumeName])
			bound[c.Spec.VolumeName] = c.Name
		}
		require.Len(t, bound, 2)
		require.Equal(t, 1, waiting)
	})
}

// TestProvisionersOfOthers uses a provisioner that relies only on what Kubernetes also provides: the annotations and the phases.
func TestProvisionersOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startBinding(t)
		claims, volumes := controller.InformerFor(cp.Manager, kind.PersistentVolumeClaim), controller.InformerFor(cp.Manager, kind.PersistentVolume)
		_, err := controller.New(cp.Manager, "their-provisioner", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
			c, ok := claims.Get(key.Namespace, key.Name)
			if !ok || c.Annotations["volume.kubernetes.io/storage-provisioner"] != "example.com/disks" || c.Spec.VolumeName != "" {
				return controller.Result{}, nil
			}
			_, err := client.For(cp.Client, kind.PersistentVolume).Create(ctx, &corev1.PersistentVolume{
				ObjectMeta: metav1.ObjectMeta{Name: "pvc-" + c.Name, Annotations: map[string]string{"pv.kubernetes.io/provisioned-by": "example.com/disks"}},
				Spec: corev1.PersistentVolumeSpec{
					Capacity: c.Spec.Resources.Requests, AccessModes: c.Spec.AccessModes, StorageClassName: *c.Spec.StorageClassName, PersistentVolumeReclaimPolicy: "Delete",
					ClaimRef:               &corev1.ObjectReference{Namespace: c.Namespace, Name: c.Name, UID: c.UID},
					PersistentVolumeSource: corev1.PersistentVolumeSource{NFS: &corev1.NFSVolumeSource{Server: "s", Path: "/" + c.Name}},
				},
			})
			return controller.Result{}, err
		}), controller.Config{}, controller.For(kind.PersistentVolumeClaim))
		require.NoError(t, err)
		_, err = controller.New(cp.Manager, "their-deleter", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
			if v, ok := volumes.Get("", key.Name); ok && v.Status.Phase == corev1.VolumeReleased {
				return controller.Result{}, client.For(cp.Client, kind.PersistentVolume).Delete(ctx, "", v.Name)
			}
			return controller.Result{}, nil
		}), controller.Config{}, controller.For(kind.PersistentVolume))
		require.NoError(t, err)
		cp.Start()

		cp.Apply(claim + "{name: data}")
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Pending "}, phases(cp))
		cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: late, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}, provisioner: example.com/disks}`)
		cp.Idle()
		require.Equal(t, map[string]string{"data": "Bound pvc-data", "pvc-data": "Bound"}, phases(cp))
		reasons := map[string]bool{}
		for _, e := range controllertest.List(cp, kind.Event, "default") {
			reasons[e.Reason] = true
		}
		require.Equal(t, map[string]bool{"FailedBinding": true, "ExternalProvisioning": true}, reasons)

		controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", "data")
		cp.Idle()
		require.Empty(t, phases(cp))
	})
}

// TestAClaimIsBoundLast checks that a client that sees a bound claim may rely on its volume, which is protected by its phase.
func TestAClaimIsBoundLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startBinding(t)
		cp.Start()
		cp.Apply(disk + "{name: disk}")
		cp.Idle()
		f := cp.Faults.Inject(controllertest.Fault{
			Verb: client.Update, Kind: kind.PersistentVolume.Kind(), Subresource: "status", Err: apierrors.NewInternalError(errors.New("injected")),
		})
		cp.Apply(claim + "{name: data}")
		<-time.After(time.Minute)
		require.Equal(t, map[string]string{"data": "Pending ", "disk": "Available"}, phases(cp))
		f.Stop()
		<-time.After(10 * time.Minute)
		require.Equal(t, map[string]string{"data": "Bound disk", "disk": "Bound"}, phases(cp))
	})
}

// TestAVolumeIsTakenMeanwhile lets another client reserve the volume that the binder has just chosen.
func TestAVolumeIsTakenMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startBinding(t)
		cp.Start()
		cp.Apply(disk + "{name: disk}")
		cp.Idle()
		chosen := cp.Faults.Inject(controllertest.Fault{Verb: client.Get, Kind: kind.PersistentVolume.Kind(), Count: 1, Delay: time.Second})
		cp.Apply(claim + "{name: data}")
		synctest.Wait()
		require.Equal(t, 1, chosen.Hits())
		controllertest.Mutate(cp, kind.PersistentVolume, "", "disk", func(v *corev1.PersistentVolume) {
			v.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: "important"}
		})
		<-time.After(time.Minute)
		require.Equal(t, map[string]string{"data": "Pending ", "disk": "Available"}, phases(cp))
		require.Equal(t, "important", controllertest.Get(cp, kind.PersistentVolume, "", "disk").Spec.ClaimRef.Name)
	})
}
