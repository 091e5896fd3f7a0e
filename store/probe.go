package store

import (
	"context"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/release"
)

// probeTimeout is how long Probe waits for a read, and then for the members.
const probeTimeout = time.Second

// Probe is like the Members field of Status, but queries each member now. Known means that the member has responded during the call, and a
// Lag of 0 that it has every write that was acknowledged before the call. If this member has no quorum, Lag is relative to it and no member
// is the Leader. Probe takes up to two seconds if something is wrong, and fails only if ctx is done or the store has stopped.
func (s *Store) Probe(ctx context.Context) ([]MemberStatus, error) {
	reading, cancel := context.WithTimeout(ctx, probeTimeout)
	quorum := s.engine.readable(reading) == nil
	cancel()
	status := s.status()
	if status.Failure != nil {
		return nil, &Error{Op: "probe", Err: status.Failure}
	}
	asking, cancel := cancelAfter(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for i := range status.Members {
		other := &status.Members[i]
		other.Leader = other.Leader && quorum
		if m, ok := s.engine.(*member); ok && other.Name != status.Name {
			probes.Go(func() { m.probe(asking, other, status.Applied) })
		} else {
			other.Release, other.Lag = release.Name(), 0
		}
	}
	probes.Wait()
	return status.Members, ctx.Err()
}

// probe polls a member until it has applied target commands or ctx is done.
func (m *member) probe(ctx context.Context, other *MemberStatus, target uint64) {
	other.Known, other.Lag = false, max(1, behind(other.Applied, target))
	for {
		answer, err := m.peers.To(other.Name).Call(ctx, callTell, nil) // without a table, it only reports
		if err != nil {
			return
		}
		said, err := decodeReport(answer)
		if err != nil {
			return
		}
		other.Known, other.Applied, other.Lag = true, said.applied, behind(said.applied, target)
		other.Failure, other.Release, other.Silence = said.failure, said.release, 0
		if other.Failure != "" {
			other.Lag = max(1, other.Lag)
			return
		}
		if other.Lag == 0 || m.pause(ctx, nil) != nil {
			return
		}
	}
}

func behind(applied, target uint64) uint64 { return target - min(applied, target) }
