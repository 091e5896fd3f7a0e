package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const smallQuota = 1 << 20

type crew = agent.Set[jobSpec]

var crews = kind.Must(agent.DefineSet[jobSpec](jobs.Kind(), "Crew"))

func tenant(name string) authn.User { return authn.User{Name: name, Groups: []string{"tenants"}} }

type allowTenants struct{}

func (allowTenants) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	return authz.Decision{Allowed: a.User.In("tenants")}, nil
}

func withTenants(cfg *controlplane.Config) {
	cfg.Authorizers, cfg.APIs = []authz.Authorizer{allowTenants{}}, []string{"resourcequotas"}
	cfg.Kinds = append(cfg.Kinds, crews.Kind())
	cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: crews.Kind()}
}

func newCrew(name string, replicas int32, spec jobSpec) *crew {
	c := &crew{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
	c.Spec.Replicas, c.Spec.Template.Spec = &replicas, spec
	return c
}

// withSmallQuota runs a test whose function used returns the part of the storage quota that is in use.
func withSmallQuota(t *testing.T, test func(t *testing.T, f *farm, used func() float64), adjust ...func(*controlplane.Config)) {
	var metrics *prometheus.Registry
	inFarm(t, func(t *testing.T, f *farm) {
		test(t, f, func() float64 {
			families, err := metrics.Gather()
			require.NoError(t, err)
			for _, family := range families {
				if family.GetName() == "keelson_storage_used_bytes" {
					return family.GetMetric()[0].GetGauge().GetValue() / smallQuota
				}
			}
			return math.Inf(1)
		})
	}, func(cfg *controlplane.Config) {
		withTenants(cfg)
		metrics = prometheus.NewRegistry()
		cfg.StorageQuota, cfg.Metrics = smallQuota, metrics
		for _, change := range adjust {
			change(cfg)
		}
	})
}

// fillQuota creates objects until the storage quota is full, and returns their names.
func fillQuota(t *testing.T, create func(name string) error) (names []string) {
	t.Helper()
	for {
		name := fmt.Sprint("n", len(names))
		if err := create(name); err != nil {
			require.ErrorContains(t, err, "storage quota exceeded")
			require.NotEmpty(t, names)
			return names
		}
		names = append(names, name)
	}
}

func TestHistoryOfSetsCountsAgainstTheStorageQuota(t *testing.T) {
	testenv.Long(t)
	withSmallQuota(t, func(t *testing.T, f *farm, used func() float64) {
		sets := client.For(f.cp.ClientFor(tenant("alice")), crews)
		large := func(letter string) jobSpec {
			return jobSpec{Needs: agent.Needs{Tolerates: []string{strings.Repeat(letter, 20_000)}}}
		}
		names := fillQuota(t, func(name string) error {
			_, err := sets.Create(t.Context(), newCrew(name, 0, large("a")))
			pass(time.Second)
			return err
		})
		for _, letter := range []string{"b", "c", "d"} {
			for _, name := range names {
				_, err := sets.Mutate(t.Context(), "default", name, func(c *crew) error {
					c.Spec.Template.Spec = large(letter)
					return nil
				})
				require.NoError(t, err)
			}
			pass(time.Second)
		}
		require.LessOrEqual(t, used(), 1+1.0/16)
		_, err := client.For(f.cp.Client(), kind.Namespace).Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "n"}})
		require.NoError(t, err)

		for _, name := range names[1:] {
			require.NoError(t, sets.Delete(t.Context(), "default", name))
		}
		pass(2 * time.Minute)
		kept, err := sets.Get(t.Context(), "default", names[0])
		require.NoError(t, err)
		require.Equal(t, kept.Generation, kept.Status.ObservedGeneration, "the status catches up")
	})
}

func TestANewAgentWorksOffTheQueueAtAFullStorageQuota(t *testing.T) {
	testenv.Long(t)
	withSmallQuota(t, func(t *testing.T, f *farm, used func() float64) {
		names := fillQuota(t, func(name string) error { // with the administrator's reserve
			_, err := f.jobs().Create(t.Context(), newJob(name, withPolicy(agent.Policy{})))
			return err
		})
		f.stop()
		f.start()
		f.invite()
		run := func(ctx context.Context, t *task) error {
			return errors.Join(t.UpdateStatus(ctx, func(j *job) { j.Status.Port = 80 }), errors.New(strings.Repeat("long ", 400)))
		}
		f.host("a", withRunner(agent.Runner[*job]{Run: run}))
		pass(time.Minute)
		for _, name := range names {
			f.requireState(name, agent.Failed, "a")
			require.Equal(t, 80, f.job(name).Status.Port)
			require.Contains(t, f.job(name).Status.Message, "long")
		}
		require.Less(t, used(), 1.16, "only the agent has added data")
		for _, name := range names {
			require.NoError(t, f.jobs().Delete(t.Context(), "default", name))
		}
		require.Less(t, used(), 1.0)
	})
}

func TestGracePeriodHasACeiling(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for want, policy := range map[string]agent.Policy{
			"86401 s, want at most 86400 s":                     {GraceSeconds: 86401},
			"3601 s, want at most 3600 s for an Exclusive unit": {GraceSeconds: 3601, OnLost: agent.Exclusive},
		} {
			_, err := f.jobs().Create(t.Context(), newJob("j", withPolicy(policy)))
			require.ErrorContains(t, err, want)
			_, err = client.For(f.cp.Client(), crews).Create(t.Context(), newCrew("c", 1, withPolicy(policy)))
			require.ErrorContains(t, err, want)
		}
		f.submit("j", withPolicy(agent.Policy{GraceSeconds: 86400}))
		require.ErrorContains(t, f.edit(func(s *jobSpec) { s.Needs.Policy.OnLost = agent.Exclusive }), "want at most 3600 s")
	}, withTenants)
}

// withoutNeeds stores any policy, as earlier releases did.
func withoutNeeds(cfg *controlplane.Config) {
	withTenants(cfg)
	cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Sets: crews.Kind()}
}

func TestStoredGracePeriodsAboveTheCeilingKeepWorking(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		long := jobSpec{Needs: agent.Needs{Policy: agent.Policy{GraceSeconds: 1e6}}}
		f.submit("j", long)
		_, err := client.For(f.cp.Client(), crews).Create(t.Context(), newCrew("c", 0, long))
		require.NoError(t, err)
		f.stop()
		f.adjust = withTenants
		f.start()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Priority++ }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Policy.GraceSeconds-- }))
		require.ErrorContains(t, f.edit(func(s *jobSpec) { s.Needs.Policy.GraceSeconds++ }), "grace period")
		sets := client.For(f.cp.Client(), crews)
		_, err = sets.Mutate(t.Context(), "default", "c", func(c *crew) error {
			c.Spec.Replicas, c.Spec.Template.Spec.Needs.Priority = new(int32(1)), 1
			return nil
		})
		require.NoError(t, err)
		f.host("a")
		pass(15 * time.Second) // the changed template has to prove itself
		f.requireState("j", agent.Running, "a")
		set, err := sets.Get(t.Context(), "default", "c")
		require.NoError(t, err)
		require.EqualValues(t, 1, set.Status.AvailableReplicas)
	}, withoutNeeds)
}

func TestAfterARestoreEachNamespaceWaitsForItsOwnGracePeriods(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive}))
		slow := newJob("slow", jobSpec{Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive, GraceSeconds: 200}}})
		slow.Namespace = metav1.NamespacePublic
		_, err := f.jobs().Create(t.Context(), slow)
		require.NoError(t, err)
		var backup bytes.Buffer
		require.NoError(t, f.cp.Backup(t.Context(), &backup, controlplane.BackupOptions{}))
		f.stop()
		f.dataDir = t.TempDir()
		_, err = controlplane.Restore(t.Context(), &backup, f.dataDir, nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		f.start()
		f.host("a")
		pass(timeout)
		f.expect()
		pass(30 * time.Second)
		f.expect("+j@a")

		f.stop()
		f.start() // the wait continues, but not for j
		pass(160 * time.Second)
		f.expect()
		pass(30 * time.Second)
		f.expect("+slow@a")
	})
}

func TestAUserHasOneShareOfStreamsOnAllMembers(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, func(s *site, i int, cfg *controlplane.Config) {
			s.byMemberConfig(i, cfg)
			cfg.Authorizers = []authz.Authorizer{allowTenants{}}
		})
		s.joinFromNAT("a", http.HandlerFunc(endlessLog))
		var open []io.Closer
		follow := func(c client.Client) error {
			log, err := client.For(c, vms).Stream(t.Context(), "default", "a", "log", nil)
			if err == nil {
				open = append(open, log)
			}
			return err
		}
		alice := []client.Client{s.planes[0].ClientFor(tenant("alice")), s.planes[1].ClientFor(tenant("alice")), s.remote(tenant("alice"))}
		for i := range 250 {
			require.NoError(t, follow(alice[i%3]))
		}
		for _, c := range alice {
			began := time.Now()
			err := follow(c)
			require.True(t, apierrors.IsTooManyRequests(err), "%v", err)
			require.ErrorContains(t, err, `for user "alice": the limit is 250`)
			require.Less(t, time.Since(began), 2*time.Second)
		}
		require.NoError(t, follow(s.cp.ClientFor(tenant("bob"))))
		require.NoError(t, open[1].Close())
		pass(10 * time.Second)
		require.NoError(t, follow(alice[2]))
		for _, log := range open {
			_ = log.Close()
		}
	})
}

func TestAUnitsOwnStatusCountsAgainstTheStorageQuota(t *testing.T) {
	type echoStatus struct {
		agent.UnitStatus `json:",inline"`
		Output           string `json:"output,omitempty"`
	}
	type echo = kind.Object[jobSpec, echoStatus]
	echoes := kind.Must(kind.Define[jobSpec, echoStatus]("example.com/v1", "Echo"))
	inFarm(t, func(t *testing.T, f *farm) {
		results := make(chan error, 2)
		run := func(ctx context.Context, t *agent.Task[*echo]) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			for _, output := range []string{"192.0.2.1:80", strings.Repeat("x", 5000)} {
				results <- t.UpdateStatus(ctx, func(e *echo) { e.Status.Output = output })
			}
			return nil
		}
		_, err := client.For(f.cp.Client(), echoes).Create(t.Context(),
			&echo{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "e"}})
		require.NoError(t, err)
		fillQuota(t, func(name string) error {
			_, err := f.jobs().Create(t.Context(),
				newJob(name, jobSpec{Needs: agent.Needs{Secrets: []string{strings.Repeat("x", 10_000)}}}))
			return err
		})
		f.host("a", func(cfg *agent.Config) { cfg.Runners = []agent.AnyRunner{agent.Runner[*echo]{Kind: echoes, Run: run}} })
		pass(5 * time.Second)
		require.Len(t, results, 2)
		require.NoError(t, <-results)
		require.ErrorContains(t, <-results, "storage quota exceeded")
	}, func(cfg *controlplane.Config) {
		cfg.StorageQuota, cfg.Kinds = smallQuota, append(cfg.Kinds, echoes.Kind())
		cfg.Agents[0].Runs = append(cfg.Agents[0].Runs, agent.Units[*echo]{Kind: echoes})
	})
}
