package store_test

import (
	"context"
	"crypto/tls"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// sharedCPU is a CPU in virtual time, whose users take turns. Its channel is full while one of them runs.
type sharedCPU chan struct{}

// use returns after d of CPU time, or when ctx is done.
func (cpu sharedCPU) use(ctx context.Context, d time.Duration) {
	const slice = 10 * time.Millisecond
	for ; d > 0 && ctx.Err() == nil; d -= slice {
		cpu <- struct{}{}
		time.Sleep(slice)
		<-cpu
	}
}

// TestClusterFormsOnASlowCPU gives three members one CPU, on which each side of a TLS handshake takes 300 ms.
func TestClusterFormsOnASlowCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		f, ca, cpu := newFleet("a", "b", "c"), newAuthority(t), make(sharedCPU, 1)
		for _, p := range f.peers {
			f.open(t, p.Name, func(cfg *store.Config) {
				cfg.TLS = ca.issue(t, p.Name)
				cfg.TLS.VerifyConnection = func(tls.ConnectionState) error {
					cpu.use(ctx, 300*time.Millisecond)
					return nil
				}
			})
		}

		for _, p := range f.peers {
			_, err := f.members[p.Name].Put(ctx, store.PutRequest{Key: []byte("k")})
			assert.NoError(t, err, p.Name)
		}

		cancel()
		time.Sleep(time.Second) // closing a connection must not wait for a handshake's mutex, which would stop the clock
		f.closeAll(t)
	})
}

// TestCallsReturnWithTheElection freezes a leader: its host accepts connections, and nothing responds on them.
func TestCallsReturnWithTheElection(t *testing.T) {
	for i := range 20 {
		synctest.Test(t, func(t *testing.T) {
			sim, ctx := newSimulation(), t.Context()
			for _, name := range simNames {
				require.NoError(t, sim.open(ctx, name))
				defer func() { require.NoError(t, sim.close(name)) }()
			}
			_, err := sim.member("a").Revision(ctx)
			require.NoError(t, err)
			time.Sleep(time.Second + time.Duration(i)*50*time.Millisecond)
			frozen := sim.leader(ctx)

			var others []*store.Store
			var returned atomic.Int32
			for _, name := range simNames {
				if name == frozen {
					continue
				}
				sim.net.slow(time.Minute, direction{name, frozen}, direction{frozen, name})
				s := sim.member(name)
				others = append(others, s)
				go func() {
					if _, err := s.Revision(ctx); err == nil {
						returned.Add(1)
					}
				}()
			}

			for !slices.ContainsFunc(others, func(s *store.Store) bool { return leads(t, s) }) {
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(200 * time.Millisecond)
			assert.EqualValues(t, 2, returned.Load())
		})
	}
}

func leads(t *testing.T, s *store.Store) bool {
	status, err := s.Status(t.Context())
	require.NoError(t, err)
	return status.Leader
}

// TestRemovedMemberStopsBesideASilentOne checks that a member's queries get their turn among its other dials. Those are slow, since their
// receiver asks the silent member whether it knows the caller.
func TestRemovedMemberStopsBesideASilentOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ctx := newFleet("a", "b", "c", "d"), t.Context()
		for _, p := range f.peers {
			f.open(t, p.Name, nil)
		}
		defer f.closeAll(t)
		a := f.members["a"]
		require.NoError(t, a.Health(ctx).Err())
		require.NoError(t, a.TransferLeadership(ctx, "a"))
		time.Sleep(5 * time.Second)
		f.close(t, "d")
		require.NoError(t, a.RemoveMember(ctx, "d"))
		for _, name := range []string{"a", "b", "d"} {
			f.net.block(direction{name, "c"}, direction{"c", name})
		}

		removed := f.open(t, "d", nil)
		time.Sleep(20 * time.Second)
		status, err := removed.Status(ctx)
		require.NoError(t, err)
		require.ErrorIs(t, status.Failure, store.ErrNotMember)
	})
}
