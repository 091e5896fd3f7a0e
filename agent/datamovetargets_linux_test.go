package agent_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

func TestDataThatDoesNotFitOnTheTargetStopsNothing(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		small := filepath.Join(s.b.cfg.DataDir, "data")
		require.NoError(s.t, os.MkdirAll(small, 0o700))
		if err := unix.Mount("tmpfs", small, "tmpfs", 0, "size=1m"); err != nil {
			s.t.Skip("cannot mount a file system:", err)
		}
		defer func() { require.NoError(s.t, unix.Unmount(small, unix.MNT_DETACH)) }()
		require.NoError(s.t, os.WriteFile(filepath.Join(s.dataDirs(s.a)[0], "large"), make([]byte, 2<<20), 0o600))

		require.ErrorContains(s.t, s.moveTo("j", "b"), "does not fit")
		require.ErrorContains(s.t, s.moveTo("j", ""), "does not fit")
		pass(timeout)
		s.expect("j@a new")
		s.dataHost("c")
		require.NoError(s.t, s.moveTo("j", ""))
		s.expect("j@c 1")
	})
}

func TestDataMovesToAnEphemeralAgentOnlyIfThatIsNamed(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Stay, 0))
		f.dataHost("spot", func(cfg *agent.Config) { cfg.Ephemeral = true })
		require.ErrorContains(t, f.moveTo("j", ""), "ephemeral")
		f.expect("j@a new")
		require.NoError(t, f.moveTo("j", "spot"))
		f.expect("j@spot 1")
	})
}

func TestAUnitReturnsToASourceWithoutAFreeByteAndMovesAgain(t *testing.T) {
	testenv.Long(t)
	inMoveScene(t, func(s *moveScene) {
		var full atomic.Bool
		s.restartWithDisk(s.a, &full)
		full.Store(true)
		pass(timeout)
		s.moveWith(datacopy.StepCommitting, func(s *moveScene) func() {
			s.cancel()
			return func() {}
		})
		pass(timeout)
		s.requireState("j", agent.Running, "a")
		require.NoError(s.t, s.moveTo("j", "b"))
		s.requireOneCopy()
	})
}

func TestATargetWhoseDiskHangsDoesNotKeepAUnitDown(t *testing.T) {
	testenv.Long(t)
	inMoveScene(t, func(s *moveScene) {
		var hangs atomic.Bool
		recovered := make(chan struct{})
		defer close(recovered)
		require.NoError(s.t, s.b.stop())
		b, err := agent.Join(s.t.Context(), s.b.cfg)
		require.NoError(s.t, err)
		disk := func() bool {
			if hangs.Load() {
				<-recovered
			}
			return false
		}
		background(s.t, func(ctx context.Context) error {
			return errors.Join(b.Run(agentapi.WithFullDisk(ctx, disk)), b.Close())
		})
		pass(time.Second)

		ctx, cancel := context.WithTimeout(s.t.Context(), 40*time.Minute)
		defer cancel()
		_, err = s.move(ctx, moveOf("j", "b", datacopy.StepCopying, func() { hangs.Store(true) }))
		require.ErrorContains(s.t, err, "b has not stored the files")
		s.requireLatestData()
	})
}

func TestTheTargetOfALostMoveMayReportBeforeItsSource(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := &moveScene{farm: f, a: f.dataHost("a")}
		f.submit("j", keeping(agent.Stay, 0))
		f.dataHost("witness")
		restore := f.backupForData()
		s.b = f.dataHost("b")
		require.NoError(t, errOf(f.move(t.Context(), moveOf("j", "b", datacopy.StepCommitting, func() { f.crash(s.a) }))))
		f.crash(s.b)
		restore()
		pass(3 * timeout)
		s.b = s.reboot(s.b)
		pass(timeout)
		s.a = s.reboot(s.a)
		s.requireOneCopy()
	})
}

func TestASecondRestoreFindsTheCopyOnWhichAUnitHasContinued(t *testing.T) {
	for _, continuesOn := range []string{"a", "b"} {
		t.Run(continuesOn, func(t *testing.T) {
			testenv.Long(t)
			inFarm(t, func(t *testing.T, f *farm) {
				s := &moveScene{farm: f, a: f.dataHost("a")}
				f.submit("j", keeping(agent.Stay, 0))
				first, second := f.backupForData(), f.backupForData()
				s.b = f.dataHost("b")
				s.moveWith(datacopy.StepSurrendering, func(s *moveScene) func() {
					s.crash(s.b)
					first()
					if continuesOn == "b" {
						s.b = s.reboot(s.b)
					}
					return func() {}
				})
				pass(time.Minute)
				require.Equal(t, continuesOn, f.job("j").Status.Agent)
				require.True(t, f.job("j").Status.Available())
				if continuesOn == "b" {
					s.crash(s.b)
				}
				second()
				pass(timeout / 2)
				s.b = s.reboot(s.b)
				s.requireLatestData()
				require.Equal(t, continuesOn, f.job("j").Status.Agent)
			})
		})
	}
}
