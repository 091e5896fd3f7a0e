package agent_test

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

// moveScene has the job j on a, which is about to move to b.
type moveScene struct {
	*farm
	a, b   *host
	cancel func() // the caller's context
}

// atEachStep runs one move per step, and injects a fault at that step. The fault returns a function to call after the move. Only the most
// delicate step is a short test.
func atEachStep(t *testing.T, fault func(*moveScene) (then func())) {
	for _, step := range []string{
		datacopy.StepPlacing, datacopy.StepStopping, datacopy.StepCopying, datacopy.StepSurrendering, datacopy.StepCommitting,
		datacopy.StepStarting,
	} {
		t.Run(step, func(t *testing.T) {
			if step != datacopy.StepCommitting {
				testenv.Long(t)
			}
			inMoveScene(t, func(s *moveScene) { s.moveWith(step, fault)() })
		})
	}
}

func inMoveScene(t *testing.T, test func(*moveScene)) {
	inFarm(t, func(_ *testing.T, f *farm) {
		s := &moveScene{farm: f, a: f.dataHost("a")}
		f.submit("j", keeping(agent.Stay, 0))
		s.b = f.dataHost("b")
		test(s)
	})
}

func (s *moveScene) moveWith(step string, fault func(*moveScene) func()) (then func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.cancel = cancel
	moved, err := s.move(ctx, moveOf("j", "b", step, func() { then = fault(s) }))
	s.t.Log(moved, err)
	require.NotNil(s.t, then)
	pass(time.Second)
	return then
}

// requireLatestData shows that each start has seen all earlier ones, and that the unit is available.
func (s *moveScene) requireLatestData() {
	s.t.Helper()
	pass(3 * time.Minute)
	history := s.takeHistory()
	for i, start := range history[1:] {
		require.True(s.t, strings.HasSuffix(start, " "+strconv.Itoa(i+1)), "%v", history)
	}
	status := s.job("j").Status
	require.True(s.t, status.Available(), "%v: %s %+v", history, status.Message, status.Data())
	require.Contains(s.t, history[len(history)-1], "@"+status.Agent)
}

func (s *moveScene) requireOneCopy() {
	s.t.Helper()
	s.requireLatestData()
	require.Len(s.t, s.dataEntries(s.a, s.b), 1)
	require.Len(s.t, s.dataRecords()[0].Copies, 1)
}

// requireNoUnlistedCopy is for a restore, after which an administrator may have to remove a copy.
func (s *moveScene) requireNoUnlistedCopy() {
	s.t.Helper()
	s.requireLatestData()
	require.Len(s.t, s.dataEntries(s.a, s.b), len(s.dataRecords()[0].Copies))
	s.deleteWithData("j")
	pass(time.Minute)
	require.Empty(s.t, s.dataEntries(s.a, s.b))
}

func (s *moveScene) reboot(h *host) *host {
	s.setCut(false, h.cfg.Object.GetName())
	return s.boot(h.cfg)
}

func TestAMoveSurvivesAFault(t *testing.T) {
	for name, fault := range map[string]func(*moveScene) func(){
		"source crashes": func(s *moveScene) func() {
			s.crash(s.a)
			return func() { s.a = s.reboot(s.a) }
		},
		"source restarts": func(s *moveScene) func() {
			s.crash(s.a)
			s.a = s.reboot(s.a)
			return func() {}
		},
		"source is cut off": func(s *moveScene) func() {
			s.setCut(true, "a")
			return func() { s.setCut(false, "a") }
		},
		"target crashes": func(s *moveScene) func() {
			s.crash(s.b)
			return func() { s.b = s.reboot(s.b) }
		},
		"target restarts": func(s *moveScene) func() {
			s.crash(s.b)
			s.b = s.reboot(s.b)
			return func() {}
		},
		"target is cut off": func(s *moveScene) func() {
			s.setCut(true, "b")
			return func() { s.setCut(false, "b") }
		},
		"caller leaves": func(s *moveScene) func() {
			s.cancel()
			return func() {}
		},
		"caller stalls": func(s *moveScene) func() {
			pass(2 * time.Minute)
			require.True(s.t, s.job("j").Status.Available())
			return func() {}
		},
		"control plane stops": func(s *moveScene) func() {
			s.stop()
			return s.start
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEachStep(t, func(s *moveScene) func() {
				heal := fault(s)
				return func() {
					heal()
					s.requireOneCopy()
				}
			})
		})
	}
}

func TestAMoveWithAFullDisk(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		var sourceFull, targetFull atomic.Bool
		s.restartWithDisk(s.a, &sourceFull)
		s.restartWithDisk(s.b, &targetFull)
		_, err := s.move(s.t.Context(), moveOf("j", "b", datacopy.StepCopying, func() { targetFull.Store(true) }))
		require.ErrorContains(s.t, err, "does not fit")
		pass(timeout)
		require.True(s.t, s.job("j").Status.Available())
		require.Empty(s.t, s.dataEntries(s.b))

		targetFull.Store(false)
		sourceFull.Store(true)
		pass(timeout)
		require.NoError(s.t, s.moveTo("j", "b"))
		s.requireOneCopy()
	})
}

func TestASuspendedUnitMovesAgainAfterItsSourceHasSurrenderedInVain(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = true }))
		s.moveWith(datacopy.StepCommitting, func(s *moveScene) func() {
			s.cancel()
			return func() {}
		})
		require.Equal(s.t, "a", s.job("j").Status.Data().Agent)
		require.NoError(s.t, s.exportData(false))
		require.NoError(s.t, s.moveTo("j", "b"))
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = false }))
		s.requireOneCopy()
	})
}

func TestGivingUpMovedDataKeepsTheSourcesCopy(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = true }))
		require.NoError(s.t, s.moveTo("j", "b"))
		s.crash(s.b)
		pass(2 * timeout)
		require.NoError(s.t, agent.GiveUpData(s.t.Context(), s.cp.Client(), jobs, s.job("j")))
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = false }))
		pass(time.Minute)
		s.expect("j@a new", "j@a new")
		require.Len(s.t, s.dataEntries(s.a), 2)
	})
}

func TestDeletingAUnitDuringItsMoveLeavesNoFiles(t *testing.T) {
	atEachStep(t, func(s *moveScene) func() {
		s.deleteWithData("j")
		pass(30 * time.Second)
		return func() {
			pass(time.Minute)
			require.Empty(s.t, s.dataEntries(s.a, s.b))
			require.Empty(s.t, s.dataRecords())
		}
	})
}

func TestABackupFromDuringAMoveFindsTheLatestData(t *testing.T) {
	for name, outcome := range map[string]func(*moveScene){
		"completed": func(*moveScene) {},
		"canceled":  func(s *moveScene) { s.cancel() },
	} {
		t.Run(name, func(t *testing.T) {
			atEachStep(t, func(s *moveScene) func() {
				restore := s.backupForData()
				outcome(s)
				return func() {
					s.setCut(true, "b")
					restore()
					pass(3 * timeout)
					s.setCut(false, "b")
					s.requireNoUnlistedCopy()
				}
			})
		})
	}
}

func TestARestoreInterruptsAMove(t *testing.T) {
	atEachStep(t, func(s *moveScene) func() {
		s.backupForData()()
		return s.requireNoUnlistedCopy
	})
}

func TestABackupFromBeforeAMoveFindsTheLatestData(t *testing.T) {
	for _, step := range []string{datacopy.StepCopying, datacopy.StepSurrendering, datacopy.StepCommitting, datacopy.StepStarting} {
		for _, canceled := range []bool{false, true} {
			t.Run(step+" "+strconv.FormatBool(canceled), func(t *testing.T) {
				if step != datacopy.StepCommitting {
					testenv.Long(t)
				}
				inMoveScene(t, func(s *moveScene) {
					restore := s.backupForData()
					s.moveWith(step, func(s *moveScene) func() {
						if canceled {
							s.cancel()
							return restore
						}
						restore()
						return func() {}
					})()
					s.requireNoUnlistedCopy()
				})
			})
		}
	}
}

func TestASurrenderedCopyWaitsForATargetThatTheBackupLacks(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := &moveScene{farm: f, a: f.dataHost("a")}
		f.submit("j", keeping(agent.Stay, 0))
		restore := f.backupForData()
		s.b = f.dataHost("b")
		require.NoError(t, errOf(f.move(t.Context(), moveOf("j", "b", datacopy.StepCommitting, func() { f.crash(s.a) }))))
		f.crash(s.b)
		restore()
		s.a = s.reboot(s.a)
		pass(3 * timeout)
		f.requireWaitsForData("j", "its data has moved from a to a machine that has not reported it since the restore")
		s.b = s.reboot(s.b)
		s.requireOneCopy()
	})
}
