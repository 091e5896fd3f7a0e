package sets_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

func TestAnUndoneTemplateThatIsRestoredKeepsItsVerdict(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(3))}, agent.Needs{})
		f.roll("500")
		s.awaitVerdict()
		stable := f.running()
		s.failed.Store(0)

		// What the command does, and then the set's controller.
		require.NoError(t, f.annotate(agentapi.UndoneAnnotation, "2"))
		f.roll("1")
		f.await("RolloutComplete")
		f.roll("500")
		f.Advance(time.Minute)
		f.undisturbed(stable...)
		require.Zero(t, s.failed.Load())
		require.Regexp(t, `^revision 4: \d+ of \d+ requests failed, .* worse than revision 3`, message(f.set(), "Stalled"))

		// A template that returns without an undo is tried again.
		f.roll("1")
		f.await("RolloutComplete")
		f.roll("500")
		s.awaitVerdict()
		require.Positive(t, s.failed.Load())
	})
}

func TestScalingToZeroDoesNotCompleteAStalledRollout(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 6)
		f.create(setSpec{Replicas: new(int32(3))})
		f.roll("hangs")
		f.await("ProgressDeadlineExceeded")

		f.resizeTo(0)
		f.Advance(time.Minute)
		require.False(t, agent.RolledOut(f.set()))
	})
}
