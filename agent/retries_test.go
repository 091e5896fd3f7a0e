package agent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func withRetry(r agent.Retry) jobSpec {
	return jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Resources: oneGPU, Retry: r}}
}

func TestRetriesBackOffAndEndAtTheirLimit(t *testing.T) {
	var failedWrites, writes atomic.Int32
	count := admission.Plugin{Name: "Count", Validate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Name == "j" {
			writes.Add(1)
			if j.Status.Phase == agent.Failed {
				failedWrites.Add(1)
			}
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", withRetry(agent.Retry{Limit: 2, Backoff: time.Minute}))
		pass(time.Second)
		f.expect("+j@a", "-j@a")
		f.requireState("j", agent.Waiting, "")
		require.Contains(t, f.events(), "j: From a: retry 1 of 2 after Error on a: broken")
		require.Equal(t, "begin\nend\n", f.output(nil))

		before := writes.Load()
		f.submit("other", jobSpec{Seconds: 1, Needs: agent.Needs{Resources: oneGPU}})
		pass(58 * time.Second)
		f.expect("+other@a", "-other@a")
		require.Equal(t, before, writes.Load())
		s := f.job("j").Status
		require.Equal(t, "Retrying: retry 1 of 2 after Error on a: broken", s.Reason+": "+s.Message)
		require.EqualValues(t, 1, s.Keelson.Retries)
		require.WithinDuration(t, s.LastStop().At.Add(time.Minute), s.Keelson.RetryAt.Time, time.Second)
		require.Nil(t, s.EndedAt)

		pass(5 * time.Second)
		f.expect("+j@a", "-j@a")
		f.stop()
		f.start()
		pass(110 * time.Second)
		f.expect()
		require.Zero(t, failedWrites.Load())
		pass(15 * time.Second)
		f.expect("+j@a", "-j@a")
		f.requireState("j", agent.Failed, "a")
		s = f.job("j").Status
		require.EqualValues(t, 2, s.Keelson.Retries)
		require.Nil(t, s.Keelson.RetryAt)
	}, func(cfg *controlplane.Config) {
		omitExtendedStatus(cfg)
		cfg.Admission = append(cfg.Admission, count)
	})
}

func TestRetryPrefersAnotherAgentAfterARestart(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", func(cfg *agent.Config) { cfg.Object.(*machine).Status.GPUs = 100 }) // the other scores prefer this agent
		f.submit("j", withRetry(agent.Retry{Limit: 1, Backoff: time.Hour}))
		f.host("b")
		f.stop()
		f.start()
		pass(time.Hour + time.Minute)
		f.expect("+j@a", "-j@a", "+j@b", "-j@b")
	})
}

func TestRetriesGoByExitCodeAndNotByInterruptions(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		results := make(chan error)
		f.host("a", withRunner(returning(results)))
		f.submit("j", withRetry(agent.Retry{Limit: 5, ExitCodes: []int32{75}}))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		results <- exitError(75)
		f.requireLastStop("start 2 on a: Error 75")
		results <- exitError(1)
		pass(time.Second)
		f.requireState("j", agent.Failed, "a")
		require.EqualValues(t, 1, f.job("j").Status.Keelson.Retries)
	})
}

func TestRetriesYieldToMaxStartsAndCancellation(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		spec := withRetry(agent.Retry{Limit: 5})
		spec.Needs.Policy = agent.Policy{MaxStarts: 2, OnLost: agent.Exclusive}
		f.submit("limited", spec)
		pass(time.Minute)
		f.expect("+limited@a", "-limited@a", "+limited@a", "-limited@a")
		f.requireState("limited", agent.Failed, "a")

		f.submit("j", withRetry(agent.Retry{Limit: 5}))
		pass(time.Second)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		f.requireState("j", agent.Canceled, "")
		require.Nil(t, f.job("j").Status.Keelson.RetryAt)
		require.Equal(t, "begin\nend\n", f.output(nil))
	})
}

func TestAFailedPreparationIsRetriedOnlyWithoutExitCodes(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		prepare := func(context.Context, *task) error { return exitError(75) }
		f.host("a", withRunner(agent.Runner[*job]{Run: f.runJob, Prepare: prepare}))
		f.submit("codes", withRetry(agent.Retry{Limit: 1, ExitCodes: []int32{75}}))
		f.requireState("codes", agent.Failed, "a")
		require.Contains(t, f.events(), "codes: On a: PrepareFailed: exit status 75")

		f.submit("j", withRetry(agent.Retry{Limit: 1}))
		require.Equal(t, "retry 1 of 1 after PrepareFailed on a: exit status 75", f.job("j").Status.Message)
		f.host("b")
		pass(time.Minute)
		f.expect("+j@b", "-j@b")
	})
}

func TestExitCode124RetriesATimeout(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		for code, starts := range map[int32]int{124: 2, 75: 1} {
			name, retry := fmt.Sprint("j", code), agent.Retry{Limit: 1, ExitCodes: []int32{code}}
			f.submit(name, jobSpec{Seconds: 100, Needs: agent.Needs{Timeout: time.Second, Retry: retry}})
			pass(time.Minute)
			require.Equal(t, "TimedOut", f.job(name).Status.Reason)
			require.EqualValues(t, starts, f.job(name).Status.Starts)
		}
	})
}

func TestAUnitThatCannotBePreparedMovesToAnotherAgent(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		prepare := func(context.Context, *task) error {
			<-time.After(2 * time.Second)
			return errors.New("no route to the registry")
		}
		f.host("a", withRunner(agent.Runner[*job]{Run: f.runJob, Prepare: prepare}))
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		f.host("b")
		pass(5 * time.Minute)
		f.requireState("j", agent.Running, "b")
	})
}

func TestGangsAndSetsRetryTheirMembers(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		run := func(ctx context.Context, t *task) error {
			if t.Unit.Spec.Fails && t.Unit.Status.Starts == 1 {
				return errors.New("broken")
			}
			<-ctx.Done()
			return nil
		}
		f.host("a", withRunner(agent.Runner[*job]{Run: run}))
		retry := agent.Retry{Limit: 1}
		for name, fails := range map[string]bool{"steady": false, "failing": true} {
			f.submit(name, jobSpec{Fails: fails, Needs: agent.Needs{Gang: "g", GangSize: 2, Retry: retry}})
		}
		set := newCrew("c", 1, jobSpec{Fails: true, Needs: agent.Needs{Retry: retry}})
		_, err := client.For(f.cp.Client(), crews).Create(t.Context(), set)
		require.NoError(t, err)
		pass(time.Minute)
		page, err := f.jobs().List(t.Context())
		require.NoError(t, err)
		var got []string
		for _, j := range page.Items {
			name, _, _ := strings.Cut(j.Name, "-")
			got = append(got, fmt.Sprint(name, " ", j.Status.Phase, " ", j.Status.Starts))
		}
		require.ElementsMatch(t, []string{"steady Running 1", "failing Running 2", "c Running 2"}, got)
	}, withTenants)
}

func TestUnitsWithUsageAreRetriedAtAFullStorageQuota(t *testing.T) {
	testenv.Long(t)
	withSmallQuota(t, func(t *testing.T, f *farm, used func() float64) {
		usage := agent.Usage{CPU: metav1.Duration{Duration: 100*time.Hour - time.Millisecond}, PeakMemoryBytes: 1 << 40}
		tenants := f.adjust
		f.adjust = func(cfg *controlplane.Config) {
			tenants(cfg)
			cfg.Admission = []admission.Plugin{{Name: "Usage", Mutate: func(_ context.Context, r *admission.Request) error {
				if j, ok := r.Object.(*job); ok && j.Status.Phase == agent.Failed {
					j.Status.Keelson.Usage = new(usage)
				}
				return nil
			}}}
		}
		spec := withRetry(agent.Retry{Limit: 1})
		spec.Needs.Timeout = time.Hour
		names := fillQuota(t, func(name string) error {
			_, err := f.jobs().Create(t.Context(), newJob(name, spec))
			return err
		})
		f.stop()
		f.start()
		f.invite()
		paid := used()
		run := func(context.Context, *task) error { return errors.New(strings.Repeat("long ", 400)) }
		f.host("a", withRunner(agent.Runner[*job]{Run: run}))
		pass(2 * time.Minute)
		for _, name := range names {
			f.requireState(name, agent.Failed, "a")
			require.EqualValues(t, 2, f.job(name).Status.Starts)
			require.NotNil(t, f.job(name).Status.Keelson.Usage)
		}
		require.Less(t, used(), paid, "the units have paid in advance")
	})
}
