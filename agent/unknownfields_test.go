package agent_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// An olderJob lacks the field port in its status.
type olderJob = kind.Object[jobSpec, agent.UnitStatus]

var olderJobs = kind.Must(kind.Define[jobSpec, agent.UnitStatus]("example.com/v1", "Job"))

// older gives an agent a runner of olderJobs. Each reports that it is not ready if it has Lingers, and succeeds after its Seconds.
func older(cfg *agent.Config) {
	cfg.Runners = []agent.AnyRunner{agent.Runner[*olderJob]{Kind: olderJobs, Run: func(ctx context.Context, t *agent.Task[*olderJob]) error {
		if t.Unit.Spec.Lingers > 0 {
			if err := t.UpdateStatus(ctx, func(j *olderJob) { j.Status.Ready = false }); err != nil {
				return err
			}
		}
		<-time.After(time.Duration(t.Unit.Spec.Seconds) * time.Second)
		return nil
	}}}
}

func TestReportsKeepUnknownStatusFields(t *testing.T) {
	for name, spec := range map[string]jobSpec{"instant": {}, "long": {Seconds: 5}, "UpdateStatus": {Seconds: 5, Lingers: 1}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.submit("j", spec)
				f.setPort(80)
				f.host("a", older)
				pass(10 * time.Second)
				f.requireState("j", agent.Succeeded, "a")
				require.Equal(t, 80, f.job("j").Status.Port)
			})
		})
	}
}

// The outcome of a short run is based on the response to its start, which the watch may not have shown yet.
func TestAnOutcomeKeepsAFieldThatTheStartHasAdded(t *testing.T) {
	assign := admission.Plugin{Name: "assign", Mutate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Phase == agent.Running {
			j.Status.Port = 80
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", older)
		f.submit("j", jobSpec{})
		f.requireState("j", agent.Succeeded, "a")
		require.Equal(t, 80, f.job("j").Status.Port)
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{assign} })
}

// After a restart, the agent has only its saved copy of the unit.
func TestASavedOutcomeKeepsUnknownStatusFields(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", older)
		f.submit("j", jobSpec{Seconds: 5, Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}}})
		f.setPort(80)
		f.setCut(true, "a")
		pass(6 * time.Second)
		f.crash(a)
		f.setCut(false, "a")
		f.boot(a.cfg)
		pass(10 * time.Second)
		f.requireState("j", agent.Succeeded, "a")
		require.Equal(t, 80, f.job("j").Status.Port)
	})
}
