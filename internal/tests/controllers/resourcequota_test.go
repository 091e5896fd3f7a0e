package controllers_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/resourcequota"
)

func startQuota(t *testing.T) *controllertest.ControlPlane {
	return startQuotaWith(t, builtin.Kinds())
}

// startQuotaWith starts a controller that knows these kinds from the start, and learns the others from the server.
func startQuotaWith(t *testing.T, known []*kind.Kind, options ...controllertest.Option) *controllertest.ControlPlane {
	cp := controllertest.New(t, append(options, controllertest.Timeout(24*time.Hour), controllertest.ExtraFeatureGates())...)
	kinds, err := kind.NewSet(known...)
	require.NoError(t, err)
	require.NoError(t, resourcequota.New(cp.Manager, resourcequota.Config{Kinds: kinds, Server: cp.Server}))
	cp.Start()
	return cp
}

// used returns the status in one line, such as "pods 1/2".
func used(cp *controllertest.ControlPlane, name string) string {
	cp.Idle()
	s := controllertest.Get(cp, kind.ResourceQuota, "default", name).Status
	var parts []string
	for _, r := range slices.Sorted(maps.Keys(s.Hard)) {
		u, h := s.Used[r], s.Hard[r]
		parts = append(parts, fmt.Sprintf("%s %s/%s", r, u.String(), h.String()))
	}
	return strings.Join(parts, ", ")
}

func newPod(name, requests, limits string) *corev1.Pod {
	set, err := kind.NewSet(kind.Pod.Kind())
	if err != nil {
		panic(err)
	}
	objects, err := set.DecodeManifest(fmt.Appendf(nil, "apiVersion: v1\nkind: Pod\nmetadata: {name: %s, namespace: default}\n"+
		"spec: {containers: [{name: c, image: i, resources: {requests: {%s}, limits: {%s}}}]}", name, requests, limits))
	if err != nil {
		panic(err)
	}
	return objects[0].Object.(*corev1.Pod)
}

func TestResourceQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuota(t)
		pods := client.For(cp.Client, kind.Pod)
		create := func(name, requests, limits string) string {
			if _, err := pods.Create(t.Context(), newPod(name, requests, limits)); err != nil {
				require.True(t, apierrors.IsForbidden(err), "%v", err)
				return err.Error()
			}
			return ""
		}
		require.Empty(t, create("before", "cpu: 100m", ""))
		cp.Apply("apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: q}\nspec: {hard: {pods: 3, requests.cpu: 1, limits.memory: 1Gi, count/deployments.apps: 1, secrets: 1}}")
		require.Equal(t, "count/deployments.apps 0/1, limits.memory 0/1Gi, pods 1/3, requests.cpu 100m/1, secrets 0/1", used(cp, "q"))

		require.Equal(t, `pods "a" is forbidden: failed quota: q: must specify limits.memory for: c; requests.cpu for: c`, create("a", "", ""))
		require.Empty(t, create("a", "cpu: 500m", "memory: 512Mi"))
		require.Equal(t, `pods "b" is forbidden: exceeded quota: q, requested: limits.memory=768Mi,requests.cpu=500m, used: limits.memory=512Mi,requests.cpu=600m, limited: limits.memory=1Gi,requests.cpu=1`,
			create("b", "cpu: 500m", "memory: 768Mi"))
		require.Equal(t, "count/deployments.apps 0/1, limits.memory 512Mi/1Gi, pods 2/3, requests.cpu 600m/1, secrets 0/1", used(cp, "q"))

		// The usage of objects that end or are deleted is released.
		controllertest.MutateStatus(cp, kind.Pod, "default", "a", func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded })
		require.Equal(t, "count/deployments.apps 0/1, limits.memory 0/1Gi, pods 1/3, requests.cpu 100m/1, secrets 0/1", used(cp, "q"))
		require.NoError(t, pods.Delete(t.Context(), "default", "before"))
		require.Contains(t, used(cp, "q"), "pods 0/3, requests.cpu 0/1")

		secret := func(name string) error {
			_, err := client.For(cp.Client, kind.Secret).Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}})
			return err
		}
		require.NoError(t, secret("a"))
		require.ErrorContains(t, secret("b"), "exceeded quota: q, requested: secrets=1, used: secrets=1, limited: secrets=1")
		require.NoError(t, client.For(cp.Client, kind.Secret).Delete(t.Context(), "default", "a"))
		cp.Idle()
		require.NoError(t, secret("b"))
	})
}

// TestResourceQuotaAllKindsAreGivenBack deletes one object of kinds that are counted by their names alone.
func TestResourceQuotaAllKindsAreGivenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuota(t)
		cp.Apply("apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: q}\nspec: {hard: {replicationcontrollers: 1, count/replicasets.apps: 1, count/leases.coordination.k8s.io: 1, resourcequotas: 2}}")
		require.Equal(t, "count/leases.coordination.k8s.io 0/1, count/replicasets.apps 0/1, replicationcontrollers 0/1, resourcequotas 1/2", used(cp, "q"))
		const template = "template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}"
		cp.Apply("apiVersion: v1\nkind: ReplicationController\nmetadata: {name: x}\nspec: {replicas: 0, selector: {a: b}, " + template + "}\n---\n" +
			"apiVersion: apps/v1\nkind: ReplicaSet\nmetadata: {name: x}\nspec: {replicas: 0, selector: {matchLabels: {a: b}}, " + template + "}\n---\n" +
			"apiVersion: coordination.k8s.io/v1\nkind: Lease\nmetadata: {name: x}\n---\n" +
			"apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: x}")
		require.Equal(t, "count/leases.coordination.k8s.io 1/1, count/replicasets.apps 1/1, replicationcontrollers 1/1, resourcequotas 2/2", used(cp, "q"))
		// Otherwise its pods must be orphaned first.
		controllertest.Delete(cp, kind.ReplicationController, "default", "x", client.Propagation(metav1.DeletePropagationBackground))
		controllertest.Delete(cp, kind.ReplicaSet, "default", "x")
		controllertest.Delete(cp, kind.Lease, "default", "x")
		controllertest.Delete(cp, kind.ResourceQuota, "default", "x")
		require.Equal(t, "count/leases.coordination.k8s.io 0/1, count/replicasets.apps 0/1, replicationcontrollers 0/1, resourcequotas 1/2", used(cp, "q"))
	})
}

const (
	leaseQuota = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {count/leases.coordination.k8s.io: 1}}}"
	lease      = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: x}}"
)

// TestResourceQuotaLaterKindsAreReleased uses Leases in place of a custom resource, which the controller does not know when it starts.
func TestResourceQuotaLaterKindsAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuotaWith(t, slices.DeleteFunc(slices.Clone(builtin.Kinds()), func(k *kind.Kind) bool { return k.Is(kind.Lease.Kind()) }))
		cp.Apply(leaseQuota)
		for range 2 {
			require.Equal(t, "count/leases.coordination.k8s.io 0/1", used(cp, "q"))
			cp.Apply(lease)
			<-time.After(time.Minute)
			require.Equal(t, "count/leases.coordination.k8s.io 1/1", used(cp, "q"))
			controllertest.Delete(cp, kind.Lease, "default", "x")
			<-time.After(3 * time.Second)
		}
		require.Equal(t, "count/leases.coordination.k8s.io 0/1", used(cp, "q"))
	})
}

// TestResourceQuotaDeletionIsSeenBeforeCharge makes informers lag, so that a deletion may arrive before the quota's charge for the object.
func TestResourceQuotaDeletionIsSeenBeforeCharge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuotaWith(t, builtin.Kinds(), controllertest.Remote(time.Second))
		cp.Apply(leaseQuota)
		for range 30 {
			<-time.After(5 * time.Second)
			require.Equal(t, "count/leases.coordination.k8s.io 0/1", used(cp, "q"))
			cp.Apply(lease)
			controllertest.Delete(cp, kind.Lease, "default", "x")
		}
	})
}

// TestResourceQuotaDeadlineMovesPodBetweenScopes sets a deadline on running pods, which moves them from one quota to another.
func TestResourceQuotaDeadlineMovesPodBetweenScopes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuota(t)
		cp.Apply("apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: short}\nspec: {hard: {pods: 1}, scopes: [Terminating]}")
		cp.Apply("apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: long}\nspec: {hard: {pods: 5}, scopes: [NotTerminating]}")
		cp.Idle()
		pods := client.For(cp.Client, kind.Pod)
		for _, name := range []string{"a", "b"} {
			_, err := pods.Create(t.Context(), newPod(name, "", ""))
			require.NoError(t, err)
		}
		require.Equal(t, "pods 2/5", used(cp, "long"))
		limit := func(name string, seconds int64) error {
			_, err := pods.Mutate(t.Context(), "default", name, func(p *corev1.Pod) error { p.Spec.ActiveDeadlineSeconds = &seconds; return nil })
			return err
		}
		require.NoError(t, limit("a", 60))
		require.NoError(t, limit("a", 30))
		require.ErrorContains(t, limit("b", 60), "exceeded quota: short, requested: pods=1, used: pods=1, limited: pods=1")
		require.Equal(t, "pods 1/1", used(cp, "short"))
		require.Equal(t, "pods 1/5", used(cp, "long"))
	})
}

// TestResourceQuotaLastOne makes many writers compete for the remaining quota. No more succeed than the quota allows.
func TestResourceQuotaLastOne(t *testing.T) {
	cp := startQuota(t)
	cp.Apply("apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: q}\nspec: {hard: {pods: 5}}")
	require.Equal(t, "pods 0/5", used(cp, "q"))
	var wg sync.WaitGroup
	var mu sync.Mutex
	created := 0
	for i := range 30 {
		wg.Go(func() {
			_, err := client.For(cp.Client, kind.Pod).Create(t.Context(), newPod(fmt.Sprint("p", i), "", ""))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				created++
			} else if !apierrors.IsForbidden(err) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	require.Equal(t, 5, created)
	require.Equal(t, "pods 5/5", used(cp, "q"))
}

func TestResourceQuotaScopes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuota(t)
		cp.Apply("apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: best}\nspec: {hard: {pods: 1}, scopes: [BestEffort]}\n---\n" +
			"apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: rest}\nspec: {hard: {pods: 2}, scopes: [NotBestEffort]}\n---\n" +
			"apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: storage}\nspec: {hard: {requests.storage: 3Gi, fast.storageclass.storage.k8s.io/persistentvolumeclaims: 1}}")
		cp.Idle()
		pods := client.For(cp.Client, kind.Pod)
		_, err := pods.Create(t.Context(), newPod("a", "", ""))
		require.NoError(t, err)
		_, err = pods.Create(t.Context(), newPod("b", "", ""))
		require.ErrorContains(t, err, "exceeded quota: best")
		_, err = pods.Create(t.Context(), newPod("b", "cpu: 1", ""))
		require.NoError(t, err)
		cp.Apply("apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: c}\n" +
			"spec: {storageClassName: fast, accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}")
		require.Equal(t, "pods 1/1", used(cp, "best"))
		require.Equal(t, "pods 1/2", used(cp, "rest"))
		require.Equal(t, "fast.storageclass.storage.k8s.io/persistentvolumeclaims 1/1, requests.storage 2Gi/3Gi", used(cp, "storage"))
	})
}

// The server's charges are correct, so usage is not recomputed for each object.
func TestResourceQuotaChargesAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuota(t)
		cp.Apply("{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: '100'}}}")
		require.Equal(t, "pods 0/100", used(cp, "q"))
		counted := func() time.Time {
			return cp.Manager.Explain(controllertest.Get(cp, kind.ResourceQuota, "default", "q"))[0].Began
		}
		first := counted()
		<-time.After(time.Second)
		for i := range 20 {
			controllertest.Create(cp, kind.Pod, newPod(fmt.Sprint("p", i), "", ""))
			require.Equal(t, fmt.Sprintf("pods %d/100", i+1), used(cp, "q"))
		}
		require.Equal(t, first, counted())
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(t.Context(), "default", "p0", client.GracePeriod(0)))
		require.Equal(t, "pods 19/100", used(cp, "q"))
		require.True(t, counted().After(first))
	})
}

func TestResourceQuotaWithAFinalizerStaysCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startQuota(t)
		cp.Apply(`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q, finalizers: [example.com/hold]}, spec: {hard: {secrets: 1}}}`)
		cp.Idle()
		cp.Apply(`{apiVersion: v1, kind: Secret, metadata: {name: s}}`)
		require.Equal(t, "secrets 1/1", used(cp, "q"))
		controllertest.Delete(cp, kind.ResourceQuota, "default", "q")
		controllertest.Delete(cp, kind.Secret, "default", "s")
		require.Equal(t, "secrets 0/1", used(cp, "q"))
	})
}

func TestQuotaCountsAnObjectThatWasAdmittedBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The object is stored without a charge after the quota has been counted, as if its write had been under way.
		cp := controllertest.New(t)
		require.NoError(t, resourcequota.New(cp.Manager, resourcequota.Config{Kinds: cp.Server.Kinds()}))
		cp.Start()
		cp.Apply("{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {count/secrets: 2}}}")
		require.Equal(t, "count/secrets 0/2", used(cp, "q"))
		cp.Apply("{apiVersion: v1, kind: Secret, metadata: {name: late}}")
		time.Sleep(6 * time.Second)
		require.Equal(t, "count/secrets 1/2", used(cp, "q"))
	})
}
