package store_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// countSlowWrites writes ten times a second until done is closed, and returns how many of its writes took over a second.
func countSlowWrites(t *testing.T, s *store.Store, done <-chan struct{}) (slow int) {
	for {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if _, err := s.Put(ctx, store.PutRequest{Key: []byte("load")}); err != nil {
			slow++
		}
		cancel()
		select {
		case <-done:
			return slow
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func TestTransferToAMemberThatIsDown(t *testing.T) {
	withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
		a := f.members["a"]
		f.close(t, "b")
		stop := f.load("a")
		time.Sleep(20 * time.Second) // Raft now pauses for long between its attempts to reach b
		stop()

		done := make(chan struct{})
		var err error
		go func() {
			defer close(done)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err = f.members["c"].TransferLeadership(ctx, "b")
		}()
		require.Zero(t, countSlowWrites(t, a, done))
		require.ErrorIs(t, err, store.ErrMember)
		require.ErrorContains(t, err, `"b" cannot lead: it does not respond`)

		// The leader steps down, and leads again later.
		in, out := around("a")
		f.net.block(append(in, out...)...)
		time.Sleep(2 * time.Second)
		f.net.freeAll(true)
		f.open(t, "b", func(cfg *store.Config) { *cfg = f.sims["b"].Config(*cfg) })
		for _, leader := range []string{"a", "b"} {
			require.NoError(t, a.TransferLeadership(t.Context(), leader))
			require.True(t, statusOf(t, f.members[leader]).Leader)
			f.put(t, "c", "k", leader)
		}
	})
}

func TestTransferToASlowMemberIsNotRepeated(t *testing.T) {
	withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
		f.sims["b"].Delay(3 * time.Second)
		done := make(chan struct{})
		var err error
		go func() {
			defer close(done)
			time.Sleep(time.Second)
			err = f.members["a"].TransferLeadership(t.Context(), "b")
		}()
		require.LessOrEqual(t, countSlowWrites(t, f.members["a"], done), 1)
		require.ErrorIs(t, err, store.ErrMember)
		require.Equal(t, "a", statusOf(t, f.members["c"]).LeaderName)
	})
}

func TestTransferWithoutAnotherVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet("a")
		defer f.closeAll(t)
		err := f.open(t, "a", nil).TransferLeadership(t.Context(), "")
		require.ErrorIs(t, err, store.ErrMember)
		require.ErrorContains(t, err, "there is no other voter")
	})
}

func TestStalledLeader(t *testing.T) {
	t.Run("hands over if it takes no entries", func(t *testing.T) {
		withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
			f.members["a"].RefuseEntries()
			f.put(t, "b", "k", "w")
			f.handsOver("b", "c") // a counts the handover when its successor responds, which can be after that write
			require.Equal(t, 1, f.logged("because it has been unable to apply a write"))
			require.EqualValues(t, 1, metric(t, f.metrics["a"], "leader_handovers_total", "cause", "stalled"))
		})
	})
	t.Run("stays while the followers' disks hang", func(t *testing.T) {
		withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
			defer f.load("a")()
			defer f.sims["b"].Hang()()
			defer f.sims["c"].Hang()()
			time.Sleep(2 * time.Minute)
			status := statusOf(t, f.members["a"])
			require.NoError(t, status.Failure)
			require.Equal(t, f.term, status.Term)
			require.Equal(t, 1, f.logged("remains the leader although it has been unable to apply a write"))
		})
	})
	t.Run("stops without a successor", func(t *testing.T) {
		withFaultyFleet(t, 1, func(t *testing.T, f *faultyFleet) {
			a := f.members["a"]
			a.RefuseEntries()
			time.Sleep(5 * time.Minute)
			require.NoError(t, statusOf(t, a).Failure, "no write has been attempted")
			_, err := a.Put(t.Context(), store.PutRequest{Key: []byte("k")})
			require.ErrorIs(t, err, store.ErrFailed)
			require.ErrorContains(t, a.Wait(t.Context()), "unable to apply a write for 1m0s")
		})
	})
}

func TestSnapshotWithoutAQuorumFails(t *testing.T) {
	withFaultyFleet(t, 3, func(t *testing.T, f *faultyFleet) {
		f.close(t, "b")
		f.close(t, "c")
		err := f.members["a"].Snapshot(t.Context(), io.Discard)
		require.ErrorIs(t, err, store.ErrNoLeader)
		require.ErrorContains(t, err, "recover from it")
	})
}
