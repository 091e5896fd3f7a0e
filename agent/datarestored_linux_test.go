package agent_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

func (f *farm) dataPool() datacopy.Pool {
	return datacopy.Pool{Client: f.cp.Client(), Agents: machines.Kind(), Runs: farmConfig().Agents[0].Runs}
}

func (*farm) restoredOn(h *host) string { return filepath.Join(h.cfg.DataDir, "data", "restored") }

// restoreOnto does the work of a backup tool: it copies a machine's directories to the place from which an agent recovers them.
func (f *farm) restoreOnto(to, from *host) {
	require.NoError(f.t, os.CopyFS(f.restoredOn(to), os.DirFS(filepath.Join(from.cfg.DataDir, "data"))))
}

func (f *farm) loseMachine(h *host) {
	f.crash(h)
	require.NoError(f.t, client.For(f.cp.Client(), machines).Delete(f.t.Context(), "", h.cfg.Object.GetName()))
	pass(2 * timeout)
}

func (f *farm) planRecovery(agentName string) []datacopy.Restored {
	plan, err := f.dataPool().PlanRecovery(f.t.Context(), agentName, func(note string) { f.t.Error(note) })
	require.NoError(f.t, err)
	return plan
}

// recoverData returns why each copy was skipped, which is "" for one that its owner has got.
func (f *farm) recoverData(plan []datacopy.Restored) (skipped []string) {
	for _, restored := range plan {
		require.NoError(f.t, errOf(f.dataPool().Recover(f.t.Context(), &restored)))
		skipped = append(skipped, restored.Skipped)
	}
	pass(timeout)
	return skipped
}

func TestARestoredCopyReplacesOnlyItsLostOriginal(t *testing.T) {
	giveUp := func(s *moveScene) {
		require.NoError(s.t, agent.GiveUpData(s.t.Context(), s.cp.Client(), jobs, s.job("j")))
		pass(timeout)
	}
	suspend := func(s *moveScene, suspended bool) {
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = suspended }))
		pass(timeout)
	}
	for name, test := range map[string]struct {
		afterBackup func(*moveScene)
		skipped     string
	}{
		"machine deleted": {afterBackup: func(s *moveScene) { s.loseMachine(s.a) }},
		"machine replaced": {afterBackup: func(s *moveScene) {
			s.crash(s.a)
			pass(3 * timeout)
			s.setCut(false, "a")
			s.dataHost("a")
		}},
		"directory vanished": {afterBackup: func(s *moveScene) {
			suspend(s, true)
			require.NoError(s.t, os.RemoveAll(s.dataEntries(s.a)[0]))
			suspend(s, false)
		}},
		"given up, and not started since": {afterBackup: func(s *moveScene) {
			suspend(s, true)
			s.loseMachine(s.a)
			giveUp(s)
		}},
		"original in use": {afterBackup: func(*moveScene) {}, skipped: "the original is on a, which still counts as online"},
		"started empty": {skipped: "the owner's latest directory is another one, on b", afterBackup: func(s *moveScene) {
			s.loseMachine(s.a)
			giveUp(s)
		}},
		"owner ended": {skipped: "jobs default/j does not exist or has ended", afterBackup: func(s *moveScene) {
			require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Canceled = true }))
			s.loseMachine(s.a)
		}},
		"another unit has the name": {
			skipped: "the cluster has no record of its owner, which may have been deleted",
			afterBackup: func(s *moveScene) {
				s.loseMachine(s.a)
				s.deleteWithData("j")
				s.submit("j", keeping(agent.Stay, 0))
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveScene(t, func(s *moveScene) {
				s.restoreOnto(s.b, s.a)
				test.afterBackup(s)
				s.takeHistory()
				require.Equal(s.t, []string{test.skipped}, s.recoverData(s.planRecovery("b")))
				if test.skipped != "" {
					s.expect()
					return
				}
				suspend(s, false)
				s.expect("j@b 1")
			})
		})
	}
}

func TestARecoveredUnitNeverNeedsItsLostMachine(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.restoreOnto(s.b, s.a)
		s.loseMachine(s.a)
		w, err := s.jobs().Watch(s.t.Context())
		require.NoError(s.t, err)
		defer w.Close()
		s.recoverData(s.planRecovery("b"))
		s.requireState("j", agent.Running, "b")
		for {
			e, err := w.Next(s.t.Context())
			require.NoError(s.t, err)
			if j, ok := e.Object.(*job); ok && e.Type == client.Modified {
				require.NotContains(s.t, j.Status.Data().Unavailable, "but it needs")
				if j.Status.Agent == "b" {
					return
				}
			}
		}
	})
}

func TestARecoveryDecidesAgainWhenItAdopts(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.restoreOnto(s.b, s.a)
		s.loseMachine(s.a)
		plan := s.planRecovery("b")
		require.Empty(s.t, plan[0].Skipped)
		require.NoError(s.t, agent.GiveUpData(s.t.Context(), s.cp.Client(), jobs, s.job("j")))
		pass(timeout)
		require.Contains(s.t, s.recoverData(plan)[0], "latest directory is another one")
		s.expect("j@a new", "j@b new")
	})
}

func TestACopyThatWasRecoveredForASuspendedUnitIsRecoveredAgain(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = true }))
		c := s.dataHost("c")
		s.restoreOnto(s.b, s.a)
		s.loseMachine(s.a)
		require.Equal(s.t, []string{""}, s.recoverData(s.planRecovery("b")))

		require.NoDirExists(s.t, s.restoredOn(s.b))
		s.restoreOnto(c, s.b) // the directory is not renamed until its unit starts
		s.loseMachine(s.b)
		require.Equal(s.t, []string{""}, s.recoverData(s.planRecovery("c")))
		require.NoError(s.t, s.edit(func(spec *jobSpec) { spec.Needs.Suspended = false }))
		pass(timeout)
		s.expect("j@a new", "j@c 1")
	})
}

func TestRestoredDirectoriesWaitForAnAdministrator(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.restoreOnto(s.b, s.a)
		s.crash(s.a)
		require.NoError(s.t, s.b.stop())
		s.b = s.boot(s.b.cfg)
		pass(time.Hour)
		s.expect("j@a new")
		require.Len(s.t, s.dataRecords(), 1)
		_, err := s.dataPool().PlanRecovery(s.t.Context(), "b", nil)
		require.ErrorContains(s.t, err, `its data is on a, which is offline: start that machine, or run "delete machine a" if it is lost`)

		operator := s.dataPool()
		operator.Client = s.userWithAllOf("operator", "leases", "jobs", "machines", "machines/keelson-data-archive")
		_, err = operator.PlanRecovery(s.t.Context(), "b", nil)
		require.ErrorContains(s.t, err, "only a cluster-admin")
	})
}

func TestOnlyWholeDirectoriesAreRecovered(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		original, restored := s.dataEntries(s.a)[0], filepath.Join(s.b.cfg.DataDir, "data", "restored")
		for _, path := range []string{"renamed", "files/" + filepath.Base(original)} { // a unit can create the second
			require.NoError(s.t, os.CopyFS(filepath.Join(restored, path), os.DirFS(original)))
		}
		require.NoError(s.t, os.Symlink(original, filepath.Join(restored, filepath.Base(original))))

		var notes []string
		plan, err := s.dataPool().PlanRecovery(s.t.Context(), "b", func(note string) { notes = append(notes, note) })
		require.NoError(s.t, err)
		require.Empty(s.t, plan)
		require.Len(s.t, notes, 3)
		for _, note := range notes {
			require.Contains(s.t, note, "is not a copy of a directory data/ID")
		}
	})
}

func TestAnUnownedCopyInABackupIsNotTakenForThatOfADeletedUnit(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.restoreOnto(s.b, s.a)
		require.NoError(s.t, os.Rename(s.restoredOn(s.b), s.restoredOn(s.a)))
		s.recoverData(s.planRecovery("a")) // a now has the original and an unowned copy
		s.restoreOnto(s.b, s.a)
		s.loseMachine(s.a)

		const unused = "no unit had used it between its import or recovery and the backup"
		require.ElementsMatch(s.t, []string{"", unused}, s.recoverData(s.planRecovery("b")))
		s.expect("j@a new", "j@b 1")
	})
}

func TestTheMembersOfAnOrderedSetAreRecovered(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		f.createKeepingSet("db", func(s *agent.SetSpec[jobSpec]) { s.Ordered, s.Replicas = true, new(int32(2)) })
		pass(timeout)
		f.expect("db-0@a new", "db-1@a new")

		f.restoreOnto(f.dataHost("b"), a)
		f.loseMachine(a)
		require.Equal(t, []string{"", ""}, f.recoverData(f.planRecovery("b")))
		pass(timeout)
		require.ElementsMatch(t, []string{"db-0@b 1", "db-1@b 1"}, f.takeHistory())
	}, withCollectors)
}
