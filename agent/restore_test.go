package agent_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// blindAgents keeps new watches of jobs by agents from starting while it is set.
type blindAgents struct{ atomic.Bool }

func (b *blindAgents) Authorize(ctx context.Context, a authz.Attributes) (authz.Decision, error) {
	_, byAgent := agentapi.Parse(a.User.Name, a.User.Groups)
	watchesJobs := a.Resource == "jobs" && a.Verb == "watch"
	if b.Load() && byAgent && watchesJobs {
		<-ctx.Done()
	}
	return authz.Decision{}, nil
}

// restoreUnseenWrites undoes the writes that the agent a makes once proceed is closed, and that its informer does not see.
func (f *farm) restoreUnseenWrites(blind *blindAgents, proceed chan struct{}, written func(*job) bool) {
	f.t.Helper()
	restore := f.backupForData()
	require.False(f.t, written(f.job("j")))
	blind.Store(true)
	f.setCut(true, "a")
	f.setCut(false, "a")
	pass(5 * time.Second)
	close(proceed)
	pass(5 * time.Second)
	require.True(f.t, written(f.job("j")))

	blind.Store(false)
	restore()
	pass(3 * timeout)
	require.True(f.t, written(f.job("j")), "%+v", f.job("j").Status)
}

func TestWritesThatTheInformerMissedAreRepeatedAfterARestore(t *testing.T) {
	testenv.Long(t)
	addPredecessor := admission.Plugin{Name: "Predecessor", Mutate: func(_ context.Context, r *admission.Request) error {
		j, ok := r.Object.(*job)
		bindsFailingJob := ok && j.Spec.Fails && j.Status.Agent != "" && r.Old.(*job).Status.Agent == ""
		if bindsFailingJob {
			j.Status.Keelson = &agent.ExtendedStatus{Predecessor: "other"}
		}
		return nil
	}}
	available := func(j *job) bool { return j.Status.Available() && j.Status.Starts == 1 }
	for name, c := range map[string]struct {
		spec    jobSpec
		written func(*job) bool
		starts  []string
	}{
		"start":           {jobSpec{}, available, []string{"start"}},
		"start with data": {keeping(agent.Move, 0), available, []string{"start"}},
		"readiness":       {withPolicy(agent.Policy{ReportsReady: true}), available, []string{"start"}},
		"handover":        {jobSpec{Fails: true}, func(j *job) bool { return j.Status.Keelson.Prepared }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var blind blindAgents
			inFarm(t, func(t *testing.T, f *farm) {
				proceed, reportsReady := make(chan struct{}), c.spec.Needs.Policy.ReportsReady
				f.host("a", withRunner(agent.Runner[*job]{
					Prepare: func(context.Context, *task) error {
						if !reportsReady {
							<-proceed
						}
						return nil
					},
					Run: func(ctx context.Context, t *task) error {
						f.record("start")
						<-proceed
						err := t.UpdateStatus(ctx, func(j *job) { j.Status.Ready = true })
						<-ctx.Done()
						return err
					},
				}))
				f.submit("j", c.spec)
				pass(5 * time.Second)
				f.restoreUnseenWrites(&blind, proceed, c.written)
				f.expect(c.starts...)
			}, func(cfg *controlplane.Config) {
				cfg.Authorizers, cfg.Admission = []authz.Authorizer{&blind}, []admission.Plugin{addPredecessor}
			})
		})
	}
}

func TestAUnitReturnsToItsRestoredSpec(t *testing.T) {
	testenv.Long(t)
	for name, prepare := range map[string]func(context.Context, *task) error{
		"with Prepare": func(context.Context, *task) error { return nil },
		"without":      nil,
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.host("a", withRunner(agent.Runner[*job]{Prepare: prepare, Run: func(ctx context.Context, t *task) error {
					f.record(fmt.Sprint("spec ", t.Unit.Spec.Seconds))
					<-ctx.Done()
					return nil
				}}))
				f.submit("j", withPolicy(agent.Policy{OnLost: agent.Stay, Restart: agent.Always}))
				restore := f.backupForData()
				require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 1 }))
				f.expect("spec 0", "spec 1")

				restore()
				pass(timeout)
				f.expect("spec 0")
				f.crash(a)
				f.boot(a.cfg)
				pass(timeout)
				f.expect("spec 0") // offline
			})
		})
	}
}
