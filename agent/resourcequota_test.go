package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// limit creates a ResourceQuota for one resource in the namespace default.
func (f *fleet) limit(name corev1.ResourceName, amount string, scopes ...corev1.ResourceQuotaScope) (*client.Response, error) {
	defer pass(time.Second)
	q := &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", GenerateName: "q"},
		Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{name: resource.MustParse(amount)}, Scopes: scopes},
	}
	request := &client.Request{Verb: client.Create, Kind: kind.ResourceQuota.Kind(), Namespace: "default", Object: q}
	return f.cp.Client().Do(f.t.Context(), request)
}

func TestResourceQuotaCountsUnits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		small := jobSpec{Seconds: 5, Needs: agent.Needs{Resources: oneGPU}}
		create := func(k kind.Type[*job], name string) error {
			_, err := client.For(f.cp.Client(), k).Create(t.Context(), newJob(name, small))
			return err
		}
		require.NoError(t, create(daemons, "earlier"))
		created, err := f.limit("requests.gpu", "2")
		require.NoError(t, err)
		require.Empty(t, created.Warnings)
		require.NoError(t, create(jobs, "j"))
		const exceeded = "requested: requests.gpu=1, used: requests.gpu=2, limited: requests.gpu=2"
		require.ErrorContains(t, create(jobs, "k"), exceeded)
		f.stop()
		f.start()
		pass(time.Second)
		require.ErrorContains(t, f.edit(func(s *jobSpec) { s.Needs.Resources["gpu"] = 2 }), exceeded, "both kinds were counted again")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, create(jobs, "k"))
		resume := func(s *jobSpec) { s.Needs.Suspended = false }
		require.ErrorContains(t, f.edit(resume), exceeded)
		f.host("a")
		pass(20 * time.Second)
		f.requireState("k", agent.Succeeded, "a")
		require.NoError(t, f.edit(resume), "ended units request nothing")

		_, err = f.limit("requests.gpu", "0")
		require.NoError(t, err)
		pass(10 * time.Second)
		f.requireState("j", agent.Succeeded, "a")
	}, withTenants)
}

func TestResourceQuotaStopsASet(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		_, err := f.limit("count/jobs.example.com", "5")
		require.NoError(t, err)
		sets := client.For(f.cp.Client(), crews)
		_, err = sets.Create(t.Context(), newCrew("c", 100, jobSpec{}))
		require.NoError(t, err)
		pass(time.Minute)
		units, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		require.Len(t, units.Items, 5)
		require.NoError(t, sets.Delete(t.Context(), "default", "c"))
		pass(10 * time.Second)
		f.submit("j", jobSpec{})
	}, withTenants)
}

func TestResourceQuotaReportsMistakes(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		_, err := f.limit("gpu", "1")
		require.ErrorContains(t, err, "write requests.gpu")
		_, err = f.limit("requests.gpu", "-1")
		require.ErrorContains(t, err, "greater than or equal to 0")
		_, err = f.limit("requests.gpu", "1", corev1.ResourceQuotaScopeNotTerminating)
		require.ErrorContains(t, err, "without scopes")
		for _, name := range []corev1.ResourceName{"pods", "limits.cpu", "count/jobs"} {
			created, err := f.limit(name, "1")
			require.NoError(t, err)
			require.Len(t, created.Warnings, 1)
			require.Contains(t, created.Warnings[0], string(name)+" limits nothing")
		}
	}, withTenants)
}

func TestResourceQuotaNeedsEveryMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, func(s *site, i int, cfg *controlplane.Config) {
			s.byMemberConfig(i, cfg)
			if i > 0 {
				cfg.APIs = append(cfg.APIs, "resourcequotas")
			}
		})
		_, err := s.limit("secrets", "1")
		require.ErrorContains(t, err, "by these members: x;")
	})
}
