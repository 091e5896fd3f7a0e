package sets_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// readyReasons returns the reasons that the set's condition Ready has during some time.
func (f *farm) readyReasons(d time.Duration) map[string]bool {
	reasons := map[string]bool{}
	for range d / time.Second {
		f.Advance(time.Second)
		s, err := client.For(f.Client(), sets).Get(f.t.Context(), "default", "web")
		require.NoError(f.t, err)
		reasons[meta.FindStatusCondition(s.Status.Conditions, agentapi.Ready).Reason] = true
	}
	return reasons
}

func TestSetNoticesACrashLoopOfAnyFailure(t *testing.T) {
	testenv.Long(t)
	restarts := agent.Policy{Restart: agent.Always}
	killed := &agentapi.Failure{Reason: unitstate.ReasonOOMKilled, Err: errors.New("no memory")}
	for name, test := range map[string]struct {
		needs agent.Needs
		err   error // without one, the unit runs until its timeout
	}{
		"TimedOut":  {needs: agent.Needs{Policy: restarts, Timeout: 15 * time.Second}},
		"OOMKilled": {needs: agent.Needs{Policy: restarts}, err: killed},
		"retries":   {needs: agent.Needs{Retry: agent.Retry{Limit: 100}}, err: errors.New("broken")},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", 1, func(ctx context.Context, task *agent.Task[*server]) error {
					if task.Unit.Spec.Version == "1" || test.err == nil {
						return runServer(ctx, task)
					}
					ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
					defer cancel()
					return errors.Join(runServer(ctx, task), test.err)
				})
				f.create(setSpec{})
				f.change(func(s *setSpec) { s.Template.Spec = serverSpec{Version: "2", Needs: test.needs} })
				f.Advance(2 * time.Minute)
				reasons := f.readyReasons(3 * time.Minute)
				delete(reasons, agentapi.UnitsUnavailable) // while it starts
				require.Equal(t, map[string]bool{agentapi.UnitsFailing: true}, reasons)
			})
		})
	}
}

func TestBackoffOfARetryIsNoLackOfRoom(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 10)
		f.create(setSpec{Replicas: new(int32(3)), MaxSurge: amount("1"), MaxUnavailable: amount("1")})
		old := f.running()
		f.change(func(s *setSpec) {
			s.Template.Spec.Version, s.Template.Spec.Needs.Retry = "fails", agent.Retry{Limit: 100, Backoff: time.Minute}
		})
		f.Advance(30 * time.Second)
		f.undisturbed(old...)
		s, err := client.For(f.Client(), sets).Get(t.Context(), "default", "web")
		require.NoError(t, err)
		require.Contains(t, meta.FindStatusCondition(s.Status.Conditions, "Progressing").Message, "failed on a: broken")
	})
}

func TestASetNamesAUnitThatCrashesWhileItLoads(t *testing.T) {
	for name, policy := range map[string]agent.Policy{"restarted": {Restart: agent.Always}, "replaced": {}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var broken atomic.Bool
				f.addHostThatRuns("a", 1, func(ctx context.Context, task *agent.Task[*server]) error {
					if !broken.Load() {
						return runServer(ctx, task)
					}
					rungroup.Sleep(ctx, 20*time.Second)
					return errors.New("the weights are corrupt")
				})
				f.createWithNeeds(setSpec{}, agent.Needs{Policy: policy})
				broken.Store(true)
				require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), "default", f.servers()[0].Name))

				f.Advance(25 * time.Second)
				for range 90 {
					f.Advance(time.Second)
					require.Contains(t, message(f.set(), "Ready"), "the weights are corrupt")
				}

				broken.Store(false)
				f.Advance(5 * time.Minute)
				require.NotContains(t, message(f.set(), "Ready"), "failed")
			})
		})
	}
}
