package agent_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// userWithAllOf returns the client of a user who may do anything with some resources.
func (f *farm) userWithAllOf(name string, resources ...string) client.Client {
	meta, all := metav1.ObjectMeta{Name: name}, []string{"*"}
	role := &rbacv1.ClusterRole{ObjectMeta: meta, Rules: []rbacv1.PolicyRule{{Verbs: all, APIGroups: all, Resources: resources}}}
	require.NoError(f.t, errOf(client.For(f.cp.Client(), kind.ClusterRole).Create(f.t.Context(), role)))
	binding := &rbacv1.ClusterRoleBinding{
		ObjectMeta: meta, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: name}, Subjects: []rbacv1.Subject{{Kind: "User", Name: name}},
	}
	require.NoError(f.t, errOf(client.For(f.cp.Client(), kind.ClusterRoleBinding).Create(f.t.Context(), binding)))
	pass(time.Second)
	return f.cp.ClientFor(authn.User{Name: name})
}

func TestLeasesOfDataAndDrainsNeedMorePermissions(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		ctx := t.Context()
		elector := client.For(f.userWithAllOf("elector", "leases"), kind.Lease)
		operator := client.For(f.userWithAllOf("operator", "leases", "machines"), kind.Lease)
		root := client.For(f.userWithAllOf("root", "*"), kind.Lease)
		id := agentapi.ID{Resource: machines.Kind().String(), Name: "a"}
		known := machines.New() // or the control plane would delete its Lease
		known.Name = "b"
		require.NoError(t, errOf(client.For(f.cp.Client(), machines).Create(ctx, known)))
		for _, c := range []struct {
			name, denial    string
			allowed, denied client.Typed[*coordinationv1.Lease]
		}{
			{agentapi.DataOwner{Name: "j"}.Lease(), "only a cluster-admin", root, operator},
			{id.DrainLease(), "the permission to patch", operator, elector},
			{agentapi.ID{Resource: id.Resource, Name: known.Name}.Lease(), "the permission to patch", operator, elector},
			{"data.example.com", "forbidden", elector, client.For(f.cp.ClientFor(authn.User{Name: "other"}), kind.Lease)},
		} {
			lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: agentapi.LeaseNamespace, Name: c.name}}
			lease.Spec.RenewTime = new(metav1.NowMicro())
			require.ErrorContains(t, errOf(c.denied.Create(ctx, lease)), c.denial)
			require.NoError(t, errOf(c.allowed.Create(ctx, lease)))
			_, err := c.denied.Mutate(ctx, lease.Namespace, c.name, func(l *coordinationv1.Lease) error {
				l.Labels = map[string]string{"changed": "true"}
				return nil
			})
			require.ErrorContains(t, err, c.denial)
			require.ErrorContains(t, c.denied.Delete(ctx, lease.Namespace, c.name), c.denial)
			require.NoError(t, c.allowed.Delete(ctx, lease.Namespace, c.name))
		}
	})
}

func TestCopyOfAUnitDoesNotGetPerAgentData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.collectorHost("a")
		f.createCollector()
		units, original := client.For(f.userWithAllOf("tenant", "jobs"), jobs), f.collectorUnit()
		copied := newJob("copy", original.Spec)
		copied.Annotations, copied.OwnerReferences = original.Annotations, original.OwnerReferences
		require.ErrorContains(t, errOf(units.Create(t.Context(), copied)), "only a perAgent set")
		require.NoError(t, errOf(units.Update(t.Context(), original)))
	}, withCollectors)
}

func TestDataThatWasNeverRecorded(t *testing.T) {
	var failing atomic.Bool
	failRecords := admission.Plugin{Name: "Failing", Mutate: func(_ context.Context, r *admission.Request) error {
		if agentapi.IsDataLease(r.Name) && failing.Load() {
			return errors.New("not now")
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		interrupt := func(meanwhile func()) {
			failing.Store(true)
			f.submit("j", keeping(agent.Move, 0))
			require.Len(t, f.dataDirs(a), 1)
			meanwhile()
			f.deleteWithData("j", client.GracePeriod(0))
			failing.Store(false)
			pass(2 * timeout)
		}
		restart := func() {
			f.setCut(false, "a")
			a = f.boot(a.cfg)
			pass(2 * timeout)
		}
		interrupt(func() {})
		require.Empty(t, f.dataDirs(a))

		interrupt(func() { f.crash(a) })
		restart()
		require.Empty(t, f.dataDirs(a))
		require.Empty(t, f.dataRecords())

		interrupt(func() { f.crash(a) })
		require.NoError(t, os.WriteFile(filepath.Join(f.dataDirs(a)[0], "file"), nil, 0o600))
		restart()
		require.Len(t, f.dataDirs(a), 1)
		require.Len(t, f.dataRecords(), 1)

		require.NoError(t, a.stop())
		require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "a"))
		pass(2 * timeout)
		require.Empty(t, f.dataRecords(), "only the agent's report has vouched for it")
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{failRecords} })
}

func TestDataReturnsWithItsDisk(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.submitMember(0, keeping(agent.Stay, 0))
		require.NoError(t, a.stop())
		pass(2 * timeout)
		diskless := f.dataHost("a")
		pass(timeout)
		f.requireWaitsForData("db-0", agentapi.ReturnAdvice)
		require.NoError(t, diskless.stop())
		require.ErrorContains(t, f.boot(a.cfg).stop(), "keep the name, and its units get their data back")

		require.NoError(t, os.RemoveAll(filepath.Join(a.cfg.DataDir, "pki")))
		pass(2 * timeout)
		a.cfg.Token = diskless.cfg.Token
		f.boot(a.cfg)
		pass(timeout)
		f.requireState("db-0", agent.Running, "a")
		require.Len(t, f.dataDirs(a), 1)
		require.Empty(t, f.dataDirs(diskless))
	})
}
