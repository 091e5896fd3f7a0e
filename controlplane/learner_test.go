package controlplane_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// abandonJoin is accepted as a learner, and never starts.
func (f *fleet) abandonJoin(name string) {
	join := f.invitation(first, name)
	joiner := membership.Client{Servers: join.Servers, CAHash: join.CAHash, Token: join.Token, Dial: f.dialer(name)}
	_, err := joiner.Join(f.t.Context(), membership.Request{Name: name, Address: name + ":6443"})
	require.NoError(f.t, err)
}

func TestAbandonedLearnersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var closed atomic.Bool // c's port
		closed.Store(true)
		f.adjust = func(host string, cfg *controlplane.Config) {
			dial := cfg.Join.Dial
			cfg.Join.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if address == "c:6443" && closed.Load() {
					return nil, errors.New("connection refused")
				}
				return dial(ctx, network, address)
			}
		}
		f.start(first, controlplane.JoinConfig{})
		joinB := f.invitation(first, "b")
		c := f.start("c", f.invitation(first, "c"))

		// b has data when its start fails, and d takes longer to start than a silent learner is kept.
		f.adjust = func(host string, cfg *controlplane.Config) {
			cfg.Controllers = append(cfg.Controllers, func(*controller.Manager) error {
				if host == "d" {
					time.Sleep(membership.LearnerExpiry + 30*time.Second)
				}
				return errors.New("broken")
			})
		}
		require.ErrorContains(t, f.start("b", joinB).ready(), "broken")
		d := f.start("d", f.invitation(first, "d"))
		f.adjust = nil
		time.Sleep(membership.LearnerExpiry - 10*time.Second)
		require.Equal(t, "b?! c?! d? member-1", f.summary(first))
		time.Sleep(35 * time.Second)
		require.NotContains(t, f.summary(first), "b?")
		require.Contains(t, f.summary(first), "d? member-1")
		<-d.done

		err := f.start("b", controlplane.JoinConfig{}).ready()
		require.ErrorIs(t, err, store.ErrNotMember)
		require.ErrorContains(t, err, "with the same DataDir, and with Servers, CAHash and a valid Token")
		require.NoError(t, f.start("b", joinB).ready())

		closed.Store(false)
		require.NoError(t, c.ready(), "it has asked for its place again")
		require.Equal(t, "b c d?! member-1", f.summary(first))
	})
}

func TestJoinWaitsForAnAbandonedPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start(first, controlplane.JoinConfig{})
		for i := range store.MaxMembers - 1 {
			f.abandonJoin(fmt.Sprint("gone-", i))
		}
		require.NoError(t, f.start("b", f.invitation(first, "b")).ready())
		require.Equal(t, 1, f.write("b"))
		require.NotContains(t, f.summary("b"), "gone-0")
	})
}
