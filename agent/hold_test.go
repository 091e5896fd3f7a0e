package agent_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// takeHistory returns what expect would compare.
func (f *farm) takeHistory() (history []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	history, f.history = f.history, nil
	return history
}

// reportingRunner keeps reporting that a unit is ready, if it is, and fails with the first error.
func (f *farm) reportingRunner(ready func(*job) bool) func(*agent.Config) {
	return withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) (err error) {
		f.record(fmt.Sprint("+v", t.Unit.Spec.Seconds))
		defer f.record(fmt.Sprint("-v", t.Unit.Spec.Seconds))
		for err == nil {
			err = t.UpdateStatus(ctx, func(j *job) { j.Status.Ready = ready(t.Unit) })
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(5 * time.Second):
			}
		}
		return err
	}})
}

func TestARestoredOrderedSetGoesBackOneMemberAtATime(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		broken := make(chan struct{}, 1)
		for _, name := range []string{"a", "b", "c"} {
			f.host(name, f.reportingRunner(func(j *job) bool { return j.Spec.Seconds == 1 || len(broken) == 0 }))
		}
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Ordered, s.Replicas, s.Template.Spec = true, new(int32(3)), keeping(agent.Stay, 0)
			needs := &s.Template.Spec.Needs
			needs.Policy.ReportsReady, needs.Ports, needs.Spread = true, []agent.Port{{Name: "db"}}, []agent.Spread{{Max: 1}}
		})
		unrelated := f.dataHost("d")
		restore := f.backupForData()
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.Template.Spec.Seconds = 1 })
		pass(timeout)
		require.Len(t, f.takeHistory(), 9)
		address := f.job("crew-1").Status.Address("db")

		f.crash(unrelated)
		broken <- struct{}{}
		restore()
		pass(timeout / 2)
		f.expect()
		s := f.job("crew-1").Status
		require.Equal(t, agent.Bound, s.Phase)
		require.Regexp(t, `waits out the agents' timeout .*, until about [\d:]+ UTC`, s.Message)
		require.Equal(t, address, s.Address("db"), "its peers must reach the run")
		require.Len(t, f.adminStatus().HeldRuns, 3)
		require.Len(t, f.adminStatus().HeldStarts, 3)

		f.continueOnLaterData(groupSets.Kind(), "crew")
		pass(3 * timeout)
		f.expect("-v1", "+v0")
		require.Contains(t, f.adminStatus().HeldRuns[1], "one member at a time")

		<-broken
		pass(timeout)
		f.expect("-v1", "+v0", "-v1", "+v0")
		require.Equal(t, "Restored", f.job("crew-1").Status.LastStop().Reason)
		require.Empty(t, f.adminStatus().HeldRuns)
		require.Empty(t, f.adminStatus().HeldStarts)
	}, withGroupSets)
}

// restoreSmallerCrew restores a backup in which an ordered set has one member, and b and c are cordoned. Since then, each of them has got
// a member, which takes the whole machine.
func (f *farm) restoreSmallerCrew() {
	f.host("a")
	f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.Ordered, s.Template.Spec.Needs.Resources = true, oneGPU })
	later := []string{"b", "c"}
	for _, name := range later {
		f.host(name)
		f.closeToData(name, true)
	}
	restore := f.backupForData()
	for i, name := range later {
		f.closeToData(name, false)
		f.scaleCrew(int32(i + 2))
	}
	f.expect("+crew-0@a", "+crew-1@b", "+crew-2@c")
	restore()
}

// An ordered set creates crew-2 only after crew-1 has started, so crew-1 must never wait for it.
func TestARestoredOrderedSetGrowsBackToItsRuns(t *testing.T) {
	testenv.Long(t)
	for name, test := range map[string]func(*testing.T, *farm){
		"a later member keeps running": func(_ *testing.T, f *farm) {
			f.scaleCrew(3)
			pass(4 * timeout)
			f.expect()
			f.closeToData("b", false)
			pass(timeout)
			f.expect("-crew-1@b", "+crew-1@b")
			f.closeToData("c", false)
			pass(timeout)
			f.expect("-crew-2@c", "+crew-2@c")
		},
		"it yields to an earlier member": func(t *testing.T, f *farm) {
			f.closeToData("c", false)
			f.scaleCrew(3)
			pass(4 * timeout)
			f.closeToData("b", false)
			pass(timeout)
			require.ElementsMatch(t, []string{"-crew-1@b", "-crew-2@c", "+crew-1@c", "+crew-2@b"}, f.takeHistory())
		},
		"it yields to another unit": func(_ *testing.T, f *farm) {
			f.closeToData("c", false)
			f.submit("j", jobSpec{Needs: agent.Needs{Resources: oneGPU}})
			f.scaleCrew(3)
			pass(4 * timeout)
			f.expect("-crew-2@c", "+j@c")
			f.closeToData("b", false)
			pass(timeout)
			f.expect("-crew-1@b", "+crew-1@b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.restoreSmallerCrew()
				test(t, f)
			}, withGroupSets)
		})
	}
}

func TestAUnitGetsTheResourcesOfTwoMembersThatARestoredSetHasYetToCreate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Ordered, s.Template.Spec.Needs = true, agent.Needs{Resources: oneGPU}
		})
		f.host("b")
		f.host("c", func(cfg *agent.Config) { cfg.Object.(*machine).Status.GPUs = 2 })
		f.closeToData("b", true)
		f.closeToData("c", true)
		restore := f.backupForData()
		f.closeToData("b", false)
		f.scaleCrew(2)
		f.closeToData("c", false)
		f.scaleCrew(4)
		f.expect("+crew-0@a", "+crew-1@b", "+crew-2@c", "+crew-3@c")

		restore()
		f.closeToData("c", false)
		f.submit("j", jobSpec{Needs: agent.Needs{Resources: agent.Resources{"gpu": 2}}})
		f.scaleCrew(4)
		pass(4 * timeout)
		require.ElementsMatch(t, []string{"-crew-2@c", "-crew-3@c", "+j@c"}, f.takeHistory())
		f.closeToData("b", false)
		pass(timeout)
		f.expect("-crew-1@b", "+crew-1@b")
	}, withGroupSets)
}

func TestARestoreKeepsAnUnknownRunAndItsResourcesForOneTimeout(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("known", jobSpec{})
		restore := f.backupForData()
		whole := jobSpec{Needs: agent.Needs{Resources: oneGPU}}
		f.submit("unknown", whole)
		f.submit("exclusive", jobSpec{Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive}}})
		f.takeHistory()

		restore()
		f.submit("j", whole)
		pass(timeout / 2)
		f.expect("-exclusive@a")
		require.Contains(t, f.job("j").Status.Message, "still has the resources")
		f.submit("small", jobSpec{})
		f.deleteWithData("known", client.GracePeriod(0))
		f.expect("+small@a", "-known@a")
		pass(timeout)
		f.expect("-unknown@a", "+j@a")
	})
}

func TestARestoreAdoptsALaterBindingOnTheSameMachine(t *testing.T) {
	testenv.Long(t)
	sleeps := keeping(agent.Move, 0)
	sleeps.Needs.Ports, sleeps.Needs.SleepAfter = []agent.Port{{Name: "web"}}, 2*timeout
	for name, spec := range map[string]jobSpec{"bound": {}, "asleep": sleeps} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
					return errors.Join(t.UpdateStatus(ctx, func(j *job) { j.Status.Port++ }), f.runJob(ctx, t))
				}}))
				f.submit("j", spec)
				pass(spec.Needs.SleepAfter + time.Second)
				require.Equal(t, name == "asleep", f.job("j").Status.Asleep())
				restore := f.backupForData()
				require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
				require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
				f.expect("+j@a", "-j@a", "+j@a")
				want := f.job("j").Status

				restore()
				pass(timeout * 3 / 2)
				f.expect()
				got := f.job("j").Status
				require.True(t, got.Available())
				require.Equal(t, []any{want.Fence, want.Starts, want.Address("web")}, []any{got.Fence, got.Starts, got.Address("web")})
				require.Equal(t, 2, got.Port, "what the run has written to the application's own fields")
				f.deleteWithData("j")
				f.expect("-j@a")
			})
		})
	}
}

func TestARestoreStopsWhatTheBackupSuspends(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Needs: agent.Needs{Suspended: true}})
		restore := f.backupForData()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		restore()
		pass(timeout / 2)
		f.expect("+j@a", "-j@a")
	})
}

func TestARestoreKeepsAMovedRunUntilItsUnitStarts(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("j", jobSpec{})
		f.host("b")
		restore := f.backupForData()
		f.crash(a)
		pass(2 * timeout)
		f.takeHistory()
		restore()
		pass(timeout * 3 / 4)
		f.expect()
		pass(2 * timeout)
		f.expect("-j@b", "+j@b") // the backup has it on another machine, so it is not adopted
	})
}

func TestARestoreStartsNoIdleUnitWithATenantsData(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.applyCrew(1, keeping(agent.Move, 0))
		restore := f.backupForData()
		request := agent.ClaimRequest{Namespace: "default", Set: "crew", ID: "alice"}
		claimed, err := agent.Claim(t.Context(), f.cp.Client(), agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}, request, func(*job) {})
		require.NoError(t, err)
		pass(time.Second)
		f.crash(a)
		f.takeHistory()

		restore()
		f.setCut(false, "a")
		f.boot(a.cfg)
		pass(2 * timeout)
		history := f.takeHistory()
		require.Len(t, history, 1)
		require.Contains(t, history[0], "@a new")
		_, err = f.jobs().Get(t.Context(), "default", claimed.Name)
		require.True(t, apierrors.IsNotFound(err), "%v", err)
		require.Len(t, f.dataDirs(a), 2)
	}, withGroupSets)
}

// Without lasting data, only the existence of the claim's record is synced.
func TestAClaimIsRememberedIfAPowerCutEmptiesItsRecord(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.applyCrew(1, jobSpec{})
		restore := f.backupForData()
		request := agent.ClaimRequest{Namespace: "default", Set: "crew", ID: "alice"}
		claimed, err := agent.Claim(t.Context(), f.cp.Client(), agent.Units[*job]{Kind: jobs, Sets: groupSets.Kind()}, request, nil)
		require.NoError(t, err)
		pass(time.Second)
		f.crash(a)
		f.takeHistory()
		records, err := filepath.Glob(filepath.Join(a.cfg.DataDir, "units", "*", "*", "tenant.json"))
		require.NoError(t, err)
		require.Len(t, records, 1)
		content, err := os.ReadFile(records[0])
		require.NoError(t, err)
		require.JSONEq(t, fmt.Sprintf("%q", claimed.UID), string(content), "which release 3444bd18 reads")
		require.NoError(t, os.Truncate(records[0], 0))

		restore()
		f.setCut(false, "a")
		f.boot(a.cfg)
		pass(2 * timeout)
		history := f.takeHistory()
		require.Len(t, history, 1)
		require.NotContains(t, history[0], claimed.Name)
	}, withGroupSets)
}

func TestAnInvalidReportOfRunsIsRejected(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.host("b")
		report := func(name, body string) error {
			_, err := a.Client().Do(t.Context(), &client.Request{
				Verb: client.Create, Kind: machines.Kind(), Name: name, Subresource: agentapi.RunsSubresource, Call: &kind.Call{Body: []byte(body)},
			})
			return err
		}
		require.True(t, apierrors.IsForbidden(report("b", "{}")))
		for _, body := range []string{"[", `{"held":[{"resource":"pods"}]}`, fmt.Sprintf(`{"held":[{"resource":%q,"unit":{}}]}`, jobs.Kind())} {
			require.True(t, apierrors.IsBadRequest(report("a", body)), body)
		}
	})
}
