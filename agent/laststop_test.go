package agent_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// Programs compare both with ==.
var _ = map[agent.UnitStatus]map[agent.Policy]bool{}

type exitError int

func (e exitError) Error() string { return fmt.Sprint("exit status ", int(e)) }
func (e exitError) ExitCode() int { return int(e) }

// returning is a runner whose units return what the test sends.
func returning(results <-chan error) agent.Runner[*job] {
	return agent.Runner[*job]{Kind: jobs, Run: func(ctx context.Context, _ *task) error {
		select {
		case err := <-results:
			return err
		case <-ctx.Done():
			return nil
		}
	}}
}

// requireLastStop waits until the job j runs again, and checks why it stopped before.
func (f *farm) requireLastStop(want string) {
	f.t.Helper()
	pass(20 * time.Second)
	s := f.job("j").Status
	require.Equal(f.t, agent.Running, s.Phase)
	stop := s.LastStop()
	require.NotNil(f.t, stop)
	require.Equal(f.t, want, fmt.Sprintf("start %d on %s: %s %d", stop.Start, stop.Agent, stop.Reason, stop.ExitCode))
	require.NotEmpty(f.t, stop.Message)
	require.False(f.t, stop.At.IsZero())
	require.True(f.t, slices.ContainsFunc(f.events(), func(e string) bool { return strings.HasSuffix(e, stop.Message) }), f.events())
}

// omitExtendedStatus makes agents write as they do through a conversion that drops status.keelson.
func omitExtendedStatus(cfg *controlplane.Config) {
	cfg.Admission = []admission.Plugin{{Name: "Omit", Mutate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && strings.HasPrefix(r.User.Name, "system:agent:") {
			j.Status.Keelson = nil
		}
		return nil
	}}}
}

func TestLastStopOutlastsRestarts(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		results := make(chan error)
		h := f.host("a", withRunner(returning(results)))
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		require.Nil(t, f.job("j").Status.LastStop())

		results <- exitError(3)
		f.requireLastStop("start 1 on a: Error 3")
		results <- nil
		f.requireLastStop("start 2 on a: Completed 0")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Lingers = 1 }))
		f.requireLastStop("start 3 on a: SpecChanged 0")
		require.NoError(t, h.stop())
		h = f.boot(h.cfg)
		f.requireLastStop("start 4 on a: AgentStopped 0")
		f.crash(h)
		f.setCut(false, "a")
		h = f.boot(h.cfg)
		f.requireLastStop("start 5 on a: AgentRestarted 0")

		f.setCut(true, "a")
		results <- exitError(4)
		pass(10 * time.Second)
		f.setCut(false, "a")
		f.requireLastStop("start 6 on a: Error 4")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		f.requireLastStop("start 7 on a: Suspended 0")
		f.host("b")
		f.crash(h)
		pass(2 * timeout)
		f.requireLastStop("start 8 on a: AgentLost 0")
		require.Equal(t, "b", f.job("j").Status.Agent)
	})
}

func TestWritesThatOmitTheLastStopKeepIt(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		results := make(chan error)
		f.host("a", withRunner(returning(results)))
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		results <- exitError(3)
		f.requireLastStop("start 1 on a: Error 3")

		beta := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1beta1", "Job"))
		for port, version := range []kind.Type[*job]{jobs, beta} {
			_, err := client.For(f.cp.Client(), version).MutateStatus(t.Context(), "default", "j", func(j *job) error {
				j.Status.Keelson, j.Status.Port = nil, 80+port
				return nil
			})
			require.NoError(t, err)
			f.requireLastStop("start 1 on a: Error 3")
		}
		_, err := f.jobs().MutateStatus(t.Context(), "default", "j", func(j *job) error {
			j.Status.Keelson.LastStop.Reason = "Forged"
			return nil
		})
		require.ErrorContains(t, err, "the control plane maintains")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Lingers = 1 }))
		f.requireLastStop("start 2 on a: Unknown 0")

		alpha := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1alpha1", "Job"))
		_, err = client.For(f.cp.Client(), alpha).Patch(t.Context(), "default", "j", types.MergePatchType, []byte(`{"spec":{"lingers":2}}`))
		require.NoError(t, err, "a conversion that does not know the field keeps working")
	}, func(cfg *controlplane.Config) {
		omitExtendedStatus(cfg)
		whole := func(j *job) (*job, error) { return jobs.Copy(j), nil }
		lossy := func(j *job) (*job, error) {
			j = jobs.Copy(j)
			j.Status.Keelson = nil
			return j, nil
		}
		alpha := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1alpha1", "Job")).Version(kind.Conversions(jobs, lossy, lossy))
		beta := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1beta1", "Job")).Version(kind.Conversions(jobs, whole, whole))
		cfg.Kinds = append(cfg.Kinds, alpha.Kind(), beta.With(kind.Strategy{PrepareStatus: func(_, _ kind.Instance) {}}).Kind())
	})
}

func TestStopsCostFewWrites(t *testing.T) {
	testenv.Long(t)
	var unitWrites, eventWrites atomic.Int32
	count := admission.Plugin{Name: "Count", Validate: func(_ context.Context, r *admission.Request) error {
		if _, ok := r.Object.(*job); ok {
			unitWrites.Add(1)
		} else if event, ok := r.Object.(*corev1.Event); ok && event.Reason == "Stopped" {
			eventWrites.Add(1)
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("good", jobSpec{Seconds: 1})
		pass(time.Minute)
		f.requireState("good", agent.Succeeded, "a")
		require.Nil(t, f.job("good").Status.Keelson)
		require.EqualValues(t, 4, unitWrites.Load(), "created, bound, running and succeeded")
		require.Zero(t, eventWrites.Load())

		f.submit("bad", jobSpec{Seconds: 1, Fails: true})
		f.submit("j", jobSpec{})
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		require.Subset(t, f.events(), []string{"bad: On a: Error: broken", "j: On a: Canceled: the unit was canceled"})
		require.EqualValues(t, 2, eventWrites.Swap(0))

		f.submit("loop", jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Policy: agent.Policy{Restart: agent.OnFailure}}})
		pass(25 * time.Minute)
		require.Greater(t, f.job("loop").Status.Starts, int32(25))
		require.EqualValues(t, 3, eventWrites.Load(), "one in ten minutes")
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{count} })
}

func TestApplicationCannotUseTheNameKeelson(t *testing.T) {
	type status struct {
		agent.UnitStatus `json:",inline"`
		Own              string `json:"keelson,omitempty"`
	}
	taken := kind.Must(kind.Define[jobSpec, status]("example.com/v1", "Taken"))
	cfg := farmConfig()
	cfg.Listen, cfg.Kinds = "127.0.0.1:0", append(cfg.Kinds, taken.Kind())
	cfg.Agents[0].Runs = []agent.AnyUnits{agent.Units[*kind.Object[jobSpec, status]]{Kind: taken}}
	_, err := controlplane.New(cfg)
	require.ErrorContains(t, err, `Own has the JSON name "keelson", which agent.UnitStatus uses: rename it`)
}
