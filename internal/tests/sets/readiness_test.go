package sets_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// kstatus judges a set by the rules that sigs.k8s.io/cli-utils/pkg/kstatus has for unknown kinds.
func kstatus(s *set) string {
	if observed := s.Status.ObservedGeneration; observed != 0 && observed != s.Generation { // 0 is omitted
		return "InProgress"
	}
	for _, c := range s.Status.Conditions {
		verdict, ok := map[string]string{"Reconciling": "InProgress", "Stalled": "Failed"}[c.Type]
		if ok && c.Status == metav1.ConditionTrue {
			return verdict
		}
	}
	return "Current"
}

func TestKstatus(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		check := func(want string, s *set) {
			t.Helper()
			require.Equal(t, want, kstatus(s))
			require.Equal(t, want == "Current", meta.IsStatusConditionTrue(s.Status.Conditions, "Ready"))
		}
		a := f.addHost("a", 2)
		check("InProgress", f.submit(setSpec{ProgressDeadlineSeconds: 20}))
		check("InProgress", f.await("RollingOut"))
		check("Current", f.await("RolloutComplete"))
		f.roll("fails")
		check("Failed", f.await("ProgressDeadlineExceeded"))
		f.Advance(time.Minute)
		require.Contains(t, message(f.set(), "Stalled"), "failed on a: broken")
		f.roll("1")
		check("Current", f.await("RolloutComplete"))

		f.setBusy(true, f.running()...)
		f.roll("2")
		check("InProgress", f.await("WaitingForBusyUnits"))
		require.Equal(t, "1 of 1 units are available, plus 1 extra, and the minimum is 1", message(f.set(), "Available"))
		f.setBusy(false, f.running()...)
		check("Current", f.await("RolloutComplete"))
		a.Cut()
		f.Advance(time.Minute)
		check("InProgress", f.set())
		f.change(func(s *setSpec) { s.Replicas, s.Template.Spec.Version = new(int32(0)), "3" })
		check("Current", f.await("RolloutComplete"))
	})
}

func TestASetInACrashLoopIsNeverReady(t *testing.T) {
	testenv.Long(t)
	for _, restart := range []agent.RestartPolicy{"", agent.Always} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var repaired atomic.Bool
				f.addHostThatRuns("a", 1, func(ctx context.Context, t *agent.Task[*server]) error {
					if repaired.Load() {
						return runServer(ctx, t)
					}
					ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
					defer cancel()
					return errors.Join(runServer(ctx, t), errors.New("crashed"))
				})
				var spec setSpec
				spec.Template.Spec.Needs.Policy.Restart = restart
				f.create(spec)
				f.Advance(15 * time.Second)
				var available int32
				for range 30 {
					f.Advance(time.Second)
					available += f.set().Status.AvailableReplicas
					require.Equal(t, "InProgress", kstatus(f.set()))
				}
				require.NotZero(t, available)
				repaired.Store(true)
				f.Advance(2 * time.Minute)
				require.Equal(t, "Current", kstatus(f.set()))
			})
		})
	}
}

func TestRolloutNeedsOneAvailableUnit(t *testing.T) {
	testenv.Long(t)
	for _, perAgent := range []bool{false, true} {
		t.Run(fmt.Sprint("perAgent=", perAgent), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				spec := setSpec{PerAgent: perAgent, ProgressDeadlineSeconds: 20}
				spec.Template.Spec.Needs.Policy.OnLost = agent.Stay
				f.submit(spec)
				f.Advance(time.Second)
				require.True(t, meta.IsStatusConditionFalse(f.set().Status.Conditions, "Updated"), "without any agent")
				a := f.addHost("a", 2)
				f.await("RolloutComplete")
				a.Cut()
				agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool { return s.Status.OfflineReplicas == 1 })
				f.roll("2")
				f.Advance(time.Minute) // the deadline does not run
				require.True(t, meta.IsStatusConditionFalse(f.await("WaitingForAgents").Status.Conditions, "Updated"))
				a.Heal()
				f.await("RolloutComplete")
				require.Equal(t, map[string]int{"2": 1}, f.tally(version))
			})
		})
	}
}

func TestASetThatIsCreatedSuspendedDoesNotStall(t *testing.T) {
	for name, spec := range map[string]setSpec{
		"plain": {Replicas: new(int32(2))}, "ordered": {Replicas: new(int32(2)), Ordered: true}, "per agent": {PerAgent: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 5)
				f.addHost("b", 5)
				spec.Template.Spec.Needs.Suspended, spec.ProgressDeadlineSeconds = true, 30
				f.create(spec)
				f.Advance(time.Minute)
				require.Equal(t, []string{"Progressing", "Ready", "Updated"}, trueConditions(f.set()))
				require.Contains(t, message(f.set(), "Ready"), "2 suspended")
				f.roll("2")
				f.await("RolloutComplete")

				f.change(func(s *setSpec) { s.Template.Spec.Needs.Suspended = false })
				require.EqualValues(t, 2, f.await("RolloutComplete").Status.AvailableReplicas)
			})
		})
	}
}
