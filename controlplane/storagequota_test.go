package controlplane_test

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

const mib = 1 << 20

// sizedFleet is a fleet whose hosts have memory limits. Below 256 MiB, the default quota is an eighth of the limit.
type sizedFleet struct {
	*fleet
	metrics map[string]*prometheus.Registry
}

func newSizedFleet(t *testing.T) *sizedFleet {
	return &sizedFleet{newFleet(t), map[string]*prometheus.Registry{}}
}

// boot starts a host, or starts it again.
func (f *sizedFleet) boot(host string, memory, quota int64, join controlplane.JoinConfig) *plane {
	if p := f.planes[host]; p != nil {
		_ = p.stop() // a test has checked why it failed
	}
	f.metrics[host] = prometheus.NewRegistry()
	f.adjust = func(_ string, cfg *controlplane.Config) { cfg.Metrics, cfg.StorageQuota = f.metrics[host], quota }
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(memory)) // New reads it
	return f.start(host, join)
}

func (f *sizedFleet) restart(host string, memory, quota int64) *plane {
	p := f.boot(host, memory, quota, controlplane.JoinConfig{})
	require.NoError(f.t, p.ready())
	return p
}

func (f *sizedFleet) gauge(host, name string) int64 {
	families, err := f.metrics[host].Gather()
	require.NoError(f.t, err)
	for _, family := range families {
		if family.GetName() == name {
			return int64(family.GetMetric()[0].GetGauge().GetValue())
		}
	}
	require.Failf(f.t, "missing metric", "%s has no %s", host, name)
	return 0
}

func (f *sizedFleet) requireQuota(want int64, hosts ...string) {
	f.t.Helper()
	time.Sleep(10 * time.Second)
	for _, host := range hosts {
		require.Equal(f.t, want, f.gauge(host, "keelson_storage_quota_bytes"), host)
	}
}

// fill creates up to count ConfigMaps, each of which takes about 200 kB of the quota, and returns the first error.
func (p *plane) fill(t *testing.T, namespace string, count int) error {
	for range count {
		_, err := client.For(p.Client(), kind.ConfigMap).Create(t.Context(), &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, GenerateName: "filler-"},
			Data:       map[string]string{"a": strings.Repeat("a", 100_000)},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func TestQuotaFollowsTheSmallestVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSizedFleet(t)
		a := f.restart(first, 640*mib, 0)
		f.requireQuota(128*mib, first)
		require.NoError(t, f.boot("b", 160*mib, 0, f.invitation(first, "b")).ready())
		require.NoError(t, f.boot("c", 96*mib, 0, f.invitation(first, "c")).ready())
		f.requireQuota(12*mib, first, "b", "c")
		f.restart("c", 200*mib, 0)
		f.requireQuota(20*mib, first, "b", "c")
		require.NoError(t, a.RemoveMember(t.Context(), "b"))
		f.requireQuota(25*mib, first, "c")
		f.restart("c", 200*mib, -1)
		f.requireQuota(128*mib, first, "c")
		f.restart("c", 200*mib, 3*mib)
		f.requireQuota(3*mib, first, "c")

		require.NoError(t, f.boot("d", 640*mib, 0, f.invitation(first, "d")).ready())
		require.NoError(t, f.planes["c"].stop())
		f.requireQuota(3*mib, first, "d")
		require.ErrorContains(t, a.fill(t, "default", 30), "the quota is set by the member c,")
		require.ErrorContains(t, a.Health(), "the quota is set by the member c,")
	})
}

func TestControlPlaneWorksOverItsQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		f := newSizedFleet(t)
		a := f.restart(first, 64*mib, 0)
		_, err := client.For(a.Client(), kind.Namespace).Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "full"}})
		require.NoError(t, err)
		require.NoError(t, a.fill(t, "full", 20))
		require.NoError(t, a.Health())
		require.NoError(t, a.fill(t, "full", 14))
		require.ErrorContains(t, a.Health(), "storage quota", "the warning comes first")
		require.ErrorContains(t, a.fill(t, "full", 20), "storage quota exceeded")
		f.requireQuota(8*mib, first)

		require.ErrorContains(t, f.boot("small", 48*mib, 0, f.invitation(first, "small")).ready(), "48 MiB is too small")
		f.requireQuota(8*mib, first)

		a = f.restart(first, 64*mib, 2*mib) // more than four times over
		require.ErrorContains(t, a.fill(t, "default", 1), "storage quota exceeded")
		require.NoError(t, f.boot("b", 64*mib, 0, f.invitation(first, "b")).ready())
		b := f.planes["b"]
		require.NoError(t, b.Backup(ctx, &strings.Builder{}, controlplane.BackupOptions{}))
		require.NoError(t, client.For(b.Client(), kind.Namespace).Delete(ctx, "", "full"))
		time.Sleep(time.Minute)
		_, err = client.For(b.Client(), kind.Namespace).Get(ctx, "", "full")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
		require.NoError(t, a.Health())
		require.NoError(t, b.fill(t, "default", 2))
	})
}

func TestUpgradeLeavesHeadroom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSizedFleet(t)
		a := f.restart(first, 64*mib, -1)
		f.requireQuota(0, first)
		require.NoError(t, a.fill(t, "default", 50))
		s, err := a.Store(t.Context())
		require.NoError(t, err)
		synctest.Wait()
		keys := []byte("/keelson/quota/") // which an earlier release does not write
		_, err = s.Delete(t.Context(), store.DeleteRequest{Key: keys, End: store.PrefixEnd(keys)})
		require.NoError(t, err)
		used := f.gauge(first, "keelson_storage_used_bytes")
		require.Greater(t, used, int64(8*mib))

		a = f.restart(first, 64*mib, 0)
		floor := f.gauge(first, "keelson_storage_quota_bytes")
		require.InEpsilon(t, used*4/3, floor, 0.01)
		require.NoError(t, a.Health())
		require.NoError(t, a.fill(t, "default", 15))
		a = f.restart(first, 64*mib, 0)
		f.requireQuota(floor, first)
		require.NoError(t, f.boot("b", 64*mib, 0, f.invitation(first, "b")).ready())
		f.requireQuota(floor, first, "b")

		all, err := client.For(a.Client(), kind.ConfigMap).List(t.Context())
		require.NoError(t, err)
		for _, c := range all.Items {
			require.NoError(t, client.For(a.Client(), kind.ConfigMap).Delete(t.Context(), c.Namespace, c.Name))
		}
		f.requireQuota(8*mib, first, "b")
	})
}

func TestStorageQuotaSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSizedFleet(t)
		var logBytes int64
		f.metrics["own"] = prometheus.NewRegistry()
		f.adjust = func(_ string, cfg *controlplane.Config) {
			cfg.Metrics = f.metrics["own"]
			cfg.Store = func(c *store.Config) { c.QuotaBytes, logBytes = 50*mib, c.SnapshotBytes }
		}
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(512 * mib))
		require.NoError(t, f.start("own", controlplane.JoinConfig{}).ready())
		f.requireQuota(0, "own")
		require.EqualValues(t, 64*mib, logBytes, "a start must be able to read the log into memory")
		_, err := controlplane.New(controlplane.Config{StorageQuota: 512})
		require.ErrorContains(t, err, fmt.Sprint("StorageQuota: ", 512))
	})
}

// GOMEMLIMIT is a soft limit, and programs set it far below what they may use.
func TestInformersStartWithATinyMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSizedFleet(t)
		f.restart(first, 32*mib, 0)
		remote := f.admin(first)
		for i := range 200 {
			w, err := remote.Watch(t.Context(), &client.Request{Verb: client.Watch, Kind: kind.ConfigMap.Kind(), Namespace: fmt.Sprint("n", i)})
			require.NoError(t, err)
			t.Cleanup(func() { _ = w.Close() })
		}
	})
}
