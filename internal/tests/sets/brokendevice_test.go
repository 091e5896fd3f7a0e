package sets_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestBrokenDeviceStallsNoRollout(t *testing.T) {
	testenv.Long(t)
	for _, restart := range []agent.RestartPolicy{"", agent.Always} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					if hostOf(task.Unit) != "b" {
						return runUntilCrash(ctx, task)
					}
					ctx, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					return errors.Join(runUntilCrash(ctx, task), errors.New("no camera"))
				})
				spec := setSpec{PerAgent: true, ProgressDeadlineSeconds: 60}
				spec.Template.Spec.Needs.Policy.Restart = restart
				f.create(spec)
				f.Advance(time.Minute)
				f.RestartControlPlane()
				f.roll("2")
				require.EqualValues(t, 2, f.await("RolloutComplete").Status.StableRevision)
				for _, bad := range []string{"1s", "2s"} { // the device that the first has cost does not count as broken for the second
					f.roll(bad)
					f.await("ProgressDeadlineExceeded")
					require.Equal(t, 1, f.tally(hostAndVersion)["c/2"])
				}
			})
		})
	}
}

// The first updated unit on the device follows no failure of its own template, and is ready for a moment.
func TestDeviceThatBreaksJustBeforeARolloutDoesNotStallIt(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]setSpec{
		"surge":    {PerAgent: true, MaxSurge: amount("1"), MaxUnavailable: amount("0")},
		"no surge": {PerAgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var tried atomic.Bool
				breaks := time.Now().Add(2 * time.Minute)
				f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
					if hostOf(task.Unit) != "a" {
						defer time.Sleep(5 * time.Second) // so that the rollout takes no step during that moment
						return runUntilCrash(ctx, task)
					}
					end := breaks
					if version(task.Unit) == "2" && !tried.Swap(true) {
						end = time.Now().Add(2 * time.Second)
					}
					ctx, cancel := context.WithDeadline(ctx, end)
					defer cancel()
					return errors.Join(runUntilCrash(ctx, task), errors.New("no camera"))
				})
				f.create(spec)
				f.Advance(time.Until(breaks) + 20*time.Second)
				f.roll("2")
				require.EqualValues(t, 2, f.await("RolloutComplete").Status.StableRevision)
				require.Subset(t, f.tally(hostAndVersion), map[string]int{"b/2": 1, "c/2": 1})
			})
		})
	}
}

// The rollout must not choose that device to try its template while the successor of the failed unit is ready for a moment.
func TestDeviceThatHasFailedOnceDoesNotStallARollout(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		breaks := time.Now().Add(2 * time.Minute)
		f.addThreeHosts(func(ctx context.Context, task *agent.Task[*server]) error {
			if hostOf(task.Unit) != "a" {
				return runUntilCrash(ctx, task)
			}
			ctx, cancel := context.WithTimeout(ctx, max(time.Until(breaks), 2*time.Second))
			defer cancel()
			return errors.Join(runUntilCrash(ctx, task), errors.New("no camera"))
		})
		f.create(setSpec{PerAgent: true})
		f.Advance(time.Until(breaks) + 500*time.Millisecond)
		f.roll("2")
		require.EqualValues(t, 2, f.await("RolloutComplete").Status.StableRevision)
		require.Subset(t, f.tally(hostAndVersion), map[string]int{"b/2": 1, "c/2": 1})
	})
}

func TestRolloutKeepsItsBudgetOnDevicesThatHaveJustRecovered(t *testing.T) {
	testenv.Long(t)
	for name, tc := range map[string]struct{ replaced, losesWrite bool }{
		"the same units":             {},
		"new units":                  {replaced: true},
		"new units and a lost write": {replaced: true, losesWrite: true},
	} {
		t.Run(name, func(t *testing.T) {
			var armed, removed atomic.Bool
			lose := admission.Plugin{Name: "lose", Validate: func(_ context.Context, r *admission.Request) error {
				if _, isServer := r.Old.(*server); isServer && r.Verb == client.Delete && armed.Swap(false) {
					removed.Store(true)
				} else if _, isSet := r.Old.(*set); isSet && removed.Swap(false) {
					return errors.New("the write after the first removal is lost")
				}
				return nil
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				var outage atomic.Bool
				f.addThreeHosts(readyUnless(&outage))
				f.create(setSpec{PerAgent: true})
				f.change(func(s *setSpec) { s.Paused, s.Template.Spec.Version = true, "hangs" })
				outage.Store(true)
				f.Advance(2 * time.Minute)
				if tc.replaced {
					for _, unit := range f.servers() {
						require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), unit.Namespace, unit.Name))
					}
					f.Advance(5 * time.Second)
				}
				outage.Store(false)
				f.Advance(5 * time.Second)
				armed.Store(tc.losesWrite)
				f.change(func(s *setSpec) { s.Paused = false })
				f.await("ProgressDeadlineExceeded")
				require.False(t, armed.Load() || removed.Load(), "no write was lost")
				require.Equal(t, 2, f.serving("1"))
			}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{lose} })
		})
	}
}

// readyUnless runs units that are ready if they have version 1, except during an outage.
func readyUnless(outage *atomic.Bool) func(context.Context, *agent.Task[*server]) error {
	return func(ctx context.Context, task *agent.Task[*server]) error {
		for ready := false; rungroup.Sleep(ctx, time.Second); {
			if want := version(task.Unit) == "1" && !outage.Load(); want != ready {
				ready = want
				_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = want }) // fails only if the unit is stopped
			}
		}
		return nil
	}
}
