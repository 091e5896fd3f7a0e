package agent_test

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

func TestTimeoutsAndRetriesAreValidated(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for want, needs := range map[string]agent.Needs{
			"its timeout is -1s, want between 1ms and 8760h, or 0 for none": {Timeout: -time.Second},
			"its timeout is 30ns":                 {Timeout: 30},
			"its timeout for waiting is 9000h":    {WaitTimeout: 9000 * time.Hour},
			"its limit of retries is -1":          {Retry: agent.Retry{Limit: -1}},
			"its limit of retries is 10001":       {Retry: agent.Retry{Limit: 10_001}},
			"set Retry.Limit":                     {Retry: agent.Retry{ExitCodes: []int32{1}}},
			"their limit is 0":                    {Retry: agent.Retry{Backoff: time.Second}},
			"include 0":                           {Retry: agent.Retry{Limit: 1, ExitCodes: []int32{1, 0}}},
			"257 exit codes":                      {Retry: agent.Retry{Limit: 1, ExitCodes: slices.Repeat([]int32{1}, 257)}},
			"its back-off for retries is 25h":     {Retry: agent.Retry{Limit: 1, Backoff: 25 * time.Hour}},
			"both retries and the restart policy": {Retry: agent.Retry{Limit: 1}, Policy: agent.Policy{Restart: agent.Always}},
		} {
			_, err := f.jobs().Create(t.Context(), newJob("j", jobSpec{Needs: needs}))
			require.ErrorContains(t, err, want)
			_, err = client.For(f.cp.Client(), crews).Create(t.Context(), newCrew("c", 1, jobSpec{Needs: needs}))
			require.ErrorContains(t, err, want)
		}
	}, withTenants)
}

func TestTheTimeoutInTheStatusFollowsTheNeeds(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Needs: agent.Needs{Timeout: time.Hour, Retry: agent.Retry{Limit: 1}}})
		require.Equal(t, time.Hour, f.job("j").Status.Keelson.Timeout.Duration)
		for _, want := range []*metav1.Duration{nil, {Duration: 2 * time.Hour}} {
			written, err := f.jobs().Mutate(t.Context(), "default", "j", func(j *job) error {
				if j.Spec.Needs.Timeout = 0; want != nil {
					j.Spec.Needs.Timeout = want.Duration
				}
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, want, written.Status.Keelson.Timeout, "in the same write")
		}

		alpha := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1alpha1", "Job"))
		patch := []byte(`{"spec":{"lingers":2}}`)
		_, err := client.For(f.cp.Client(), alpha).Patch(t.Context(), "default", "j", types.MergePatchType, patch)
		require.ErrorContains(t, err, "writes and conversions must keep them")
		beta := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1beta1", "Job"))
		_, err = client.For(f.cp.Client(), beta).Mutate(t.Context(), "default", "j", func(j *job) error {
			j.Spec.Needs.Timeout = time.Minute
			return nil
		})
		require.NoError(t, err)

		pass(65 * time.Second)
		f.requireState("j", agent.Waiting, "")
		require.Equal(t, "TimedOut", f.job("j").Status.LastStop().Reason)
		require.Nil(t, f.job("j").Status.Keelson.Timeout)
		pass(2 * time.Minute)
		f.requireState("j", agent.Failed, "a")
		require.Nil(t, f.job("j").Status.Keelson.Timeout)
	}, func(cfg *controlplane.Config) {
		whole := func(j *job) (*job, error) { return jobs.Copy(j), nil }
		lossy := func(j *job) (*job, error) {
			j = jobs.Copy(j)
			j.Status.Keelson = nil
			return j, nil
		}
		alpha := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1alpha1", "Job")).Version(kind.Conversions(jobs, lossy, lossy))
		beta := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1beta1", "Job")).Version(kind.Conversions(jobs, whole, whole))
		cfg.Kinds = append(cfg.Kinds, alpha.Kind(), beta.With(kind.Strategy{Prepare: func(_, _ kind.Instance) {}}).Kind())
	})
}

// writeUnitStatus changes the status of the job j.
func (f *farm) writeUnitStatus(c client.Client, change func(*agent.UnitStatus)) error {
	_, err := client.For(c, jobs).MutateStatus(f.t.Context(), "default", "j", func(j *job) error {
		change(&j.Status.UnitStatus)
		return nil
	})
	return err
}

func TestEachExtendedFieldHasOneWriter(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		f.submit("j", jobSpec{Needs: agent.Needs{Timeout: time.Hour}})
		for name, change := range map[string]func(*agent.UnitStatus){
			"retries":     func(s *agent.UnitStatus) { s.Keelson.Retries = 1 },
			"retryAt":     func(s *agent.UnitStatus) { s.Keelson.RetryAt = new(metav1.Now()) },
			"devices":     func(s *agent.UnitStatus) { s.Keelson.Devices = map[string][]string{"gpu": {"0"}} },
			"predecessor": func(s *agent.UnitStatus) { s.Keelson.Predecessor = "other" },
			"a retry": func(s *agent.UnitStatus) {
				s.Phase, s.Keelson.Retries, s.Keelson.RetryAt = agent.Stopped, 1, new(metav1.Now())
			},
		} {
			require.ErrorContains(t, f.writeUnitStatus(h.Client(), change), "an agent may not change", name)
			require.ErrorContains(t, f.writeUnitStatus(f.cp.Client(), change), "the control plane maintains", name)
		}
		for name, change := range map[string]func(*agent.UnitStatus){
			"usage":    func(s *agent.UnitStatus) { s.Keelson.Usage = &agent.Usage{PeakMemoryBytes: 1} },
			"prepared": func(s *agent.UnitStatus) { s.Keelson.Prepared = true },
		} {
			require.ErrorContains(t, f.writeUnitStatus(f.cp.Client(), change), "the control plane maintains", name)
			require.NoError(t, f.writeUnitStatus(h.Client(), change), name)
		}
		want := f.job("j").Status.Keelson
		for _, c := range []client.Client{h.Client(), f.cp.Client()} {
			require.NoError(t, f.writeUnitStatus(c, func(s *agent.UnitStatus) { s.Keelson.Timeout = nil }))
			require.NoError(t, f.writeUnitStatus(c, func(s *agent.UnitStatus) { s.Keelson = nil }))
			require.Equal(t, want, f.job("j").Status.Keelson)
		}

		require.NoError(t, f.writeUnitStatus(h.Client(), func(s *agent.UnitStatus) { s.Reason, s.Message = "Preparing", "pulling" }))
		require.Nil(t, f.job("j").Status.LastStop())
		require.NoError(t, f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase = agent.Stopping }))
		f.requireLastStop("start 1 on a: Evicted 0")
	})
}

func TestAnAgentCannotStartAUnitThatHasAPredecessor(t *testing.T) {
	addPredecessor := admission.Plugin{Name: "Predecessor", Mutate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Agent != "" && r.Old.(*job).Status.Agent == "" {
			j.Status.Keelson = &agent.ExtendedStatus{Predecessor: "other"}
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		f.submit("j", jobSpec{})
		require.True(t, f.job("j").Status.Keelson.Prepared)
		err := f.writeUnitStatus(h.Client(), func(s *agent.UnitStatus) { s.Phase, s.Starts = agent.Running, 1 })
		require.ErrorContains(t, err, "until its predecessor has stopped")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.Nil(t, f.job("j").Status.Keelson)
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{addPredecessor} })
}

func TestAProcessAdoptsAStoppingUnitUnderACurrentSession(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		spec := withPolicy(agent.Policy{OnLost: agent.Exclusive})
		f.submit("j", spec)
		session := f.job("j").Status.Session
		require.NoError(t, h.stop()) // its session lasts for a timeout
		h = f.boot(h.cfg)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended, s.Lingers = false, 5 }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		f.requireState("j", agent.Stopping, "a")
		require.NotEqual(t, session, f.job("j").Status.Session)

		adopt := func(process, session string) error {
			return f.writeUnitStatus(h.Client(), func(s *agent.UnitStatus) { s.Keelson.Process, s.Session = process, session })
		}
		require.ErrorContains(t, adopt(f.job("j").Status.Keelson.Process, session), "status.session must be set when")
		require.ErrorContains(t, adopt("next", "expired"), "only under a current session")
		require.NoError(t, adopt("next", session))
	})
}

func TestWaitTimeoutSurvivesARestartAndKeepsTheObstacle(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		needs := agent.Needs{WaitTimeout: time.Minute, Resources: agent.Resources{"gpu": 2}, Retry: agent.Retry{Limit: 1}}
		f.submit("j", jobSpec{Needs: needs})
		pass(30 * time.Second)
		f.stop()
		f.start()
		pass(29 * time.Second)
		f.requireState("j", agent.Waiting, "")
		pass(2 * time.Second)
		f.requireState("j", agent.Failed, "")
		s := f.job("j").Status
		require.Equal(t, "WaitTimedOut", s.Reason)
		require.Regexp(t, "^the unit did not start within 1m0s: .*Insufficient gpu", s.Message)
		require.Contains(t, f.events(), "j: "+s.Message)
	})
}

func TestWaitTimeoutCoversPreparingButNoSuspensionOrBackoff(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		var preparing atomic.Bool
		prepare := func(ctx context.Context, t *task) error {
			if t.Unit.Status.Starts > 0 {
				preparing.Store(true)
				defer preparing.Store(false)
				<-ctx.Done()
				return ctx.Err()
			}
			<-time.After(30 * time.Second)
			return nil
		}
		f.host("a", withRunner(agent.Runner[*job]{Run: f.runJob, Prepare: prepare}))
		spec := withRetry(agent.Retry{Limit: 2, Backoff: 5 * time.Minute})
		spec.Needs.WaitTimeout, spec.Needs.Suspended = time.Minute, true
		f.submit("j", spec)
		pass(time.Hour)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		pass(31*time.Second + 5*time.Minute + 55*time.Second)
		f.expect("+j@a", "-j@a")
		f.requireState("j", agent.Bound, "a")
		require.True(t, preparing.Load())

		pass(10 * time.Second)
		f.requireState("j", agent.Failed, "a")
		s := f.job("j").Status
		require.Equal(t, "the unit did not start within 1m0s: a is preparing it: the agent is preparing the unit", s.Message)
		require.Equal(t, "Error", s.LastStop().Reason)
		require.False(t, preparing.Load())
	})
}

func TestAMemberThatHasNeverStartedHoldsBackNoNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &farm{fleet: newFleet(t)}
		peers := []store.Peer{{Name: "x", Addr: "x"}, {Name: "y", Addr: "y"}, {Name: "z", Addr: "z"}}
		for i, peer := range peers[:2] {
			cfg := farmConfig()
			cfg.Listener = f.listen(privateAddress(i))
			cfg.Member = &controlplane.MemberConfig{
				Name: peer.Name, Peers: peers, Listener: f.listen(peer.Name), Disk: &store.MemoryDisk{},
				Dial: func(ctx context.Context, addr string) (net.Conn, error) { return f.dialer(peer.Name)(ctx, "", addr) },
			}
			cp, err := controlplane.New(cfg)
			require.NoError(t, err)
			background(t, cp.Run)
			f.cp = cmp.Or(f.cp, cp)
		}
		require.NoError(t, f.cp.Ready(t.Context()))
		f.invite()
		f.host("a")
		pass(time.Minute)

		f.submit("timed", jobSpec{Needs: agent.Needs{Timeout: time.Hour}})
		f.requireState("timed", agent.Running, "a")
	})
}
