package sets_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestATemplateThatIsAppliedAgainKeepsItsVerdict(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		s := newSite(f, setSpec{Replicas: new(int32(3)), RevisionHistoryLimit: new(int32(0))}, agent.Needs{})
		f.roll("500")
		s.awaitVerdict()

		for _, between := range []string{"1", "1", "2"} {
			f.roll(between)
			number := f.await("RolloutComplete").Status.Revision
			f.Advance(5 * time.Second)
			stable := f.running()
			s.failed.Store(0)

			f.roll("500")
			f.Advance(15 * time.Second)
			f.undisturbed(stable...)
			require.Zero(t, s.failed.Load())
			want := fmt.Sprintf(`^revision %d: \d+ of \d+ requests failed, .* worse than revision %d`, number+1, number)
			require.Regexp(t, want, message(f.set(), "Stalled"))
		}

		s.stop()
		require.NoError(t, f.annotate(agentapi.ContinueAnnotation, "8"))
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"500": 3}, f.tally(version))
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
