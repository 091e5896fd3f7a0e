package controlplane_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	internalplane "github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

func TestConcurrentRemovalsThroughSeveralMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startThree()
		d, e := f.start("d", f.invitation("b", "d")), f.start("e", f.invitation("c", "e"))
		require.NoError(t, errors.Join(d.ready(), e.ready()))
		f.kill("e")
		var rejected atomic.Int32
		var calls sync.WaitGroup
		for _, name := range []string{"b", "c", "d"} {
			calls.Go(func() {
				if err := f.planes[name].RemoveMember(t.Context(), name); err != nil {
					assert.ErrorContains(t, err, "no quorum without "+name)
					assert.ErrorAs(t, err, new(membership.Refusal))
					rejected.Add(1)
				}
			})
		}
		calls.Wait()
		require.EqualValues(t, 1, rejected.Load())
		require.Equal(t, 1, f.write(first))
	})
}

func TestUnreachableMemberIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var closed atomic.Bool // the first member's port
		f.adjust = func(_ string, cfg *controlplane.Config) {
			dial := cfg.Join.Dial
			cfg.Join.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := dial(ctx, network, address)
				if err == nil && strings.HasPrefix(address, first) {
					conn = &droppingConn{conn, &closed}
				}
				return conn, err
			}
		}
		f.startThree()
		closed.Store(true)
		require.Equal(t, 1, f.write("b"))
		time.Sleep(5 * time.Second)
		for _, host := range []string{first, "b"} {
			members, err := f.planes[host].Members(t.Context())
			require.NoError(t, err)
			require.Equal(t, "b, c cannot connect to it", members[2].Problem, host)
			require.False(t, members[0].SafeToStop || members[1].SafeToStop, host)
			require.ErrorContains(t, f.planes[host].Health(), "store member-1: b, c cannot connect to it")
		}
	})
}

func TestBlameForBrokenLinks(t *testing.T) {
	const leaderless = "it cannot connect to the leader"
	type links = map[string][]string // the members that cannot connect to one
	for name, c := range map[string]struct {
		broken links
		want   map[string]string
	}{
		"between followers":  {links{"c": {"b"}}, map[string]string{}},
		"to the leader":      {links{"a": {"b"}}, map[string]string{"b": leaderless}},
		"from the leader":    {links{"b": {"a"}}, map[string]string{"b": "a cannot connect to it"}},
		"from two followers": {links{"b": {"c", "d"}}, map[string]string{"b": "c, d cannot connect to it"}},
		"from learners":      {links{"a": {"x", "y"}}, map[string]string{"x": leaderless, "y": leaderless}},
		"two followers dial none": {
			links{"a": {"d", "e"}, "b": {"d", "e"}, "c": {"d", "e"}}, map[string]string{"d": leaderless, "e": leaderless},
		},
	} {
		var all []store.MemberStatus
		for _, name := range []string{"a", "b", "c", "d", "e", "x", "y"} {
			all = append(all, store.MemberStatus{
				Peer: store.Peer{Name: name}, Leader: name == "a", Voter: name < "x", UnreachableFrom: c.broken[name],
			})
		}
		got := map[string]string{}
		for _, m := range all {
			if problem := membership.Impairment(all, m); problem != "" {
				got[m.Name] = problem
			}
		}
		require.Equal(t, c.want, got, name)
	}
}

// droppingConn silently drops what is written while a flag is set.
type droppingConn struct {
	net.Conn
	drop *atomic.Bool
}

func (c *droppingConn) Write(p []byte) (int, error) {
	if c.drop.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestSlowMemberLosesBothLeaderships(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		var slow atomic.Bool
		defer slow.Store(false)
		delayed := make(chan struct{}, 1)
		f.adjust = func(host string, cfg *controlplane.Config) {
			if host != first {
				return
			}
			cfg.Store = func(c *store.Config) {
				c.OpenLog = func(dir string) (store.LogStore, error) {
					log, err := store.OpenBoltLog(dir)
					return &slowLog{log, &slow, delayed}, err
				}
			}
		}
		f.startThree()
		holder := func() string {
			lease, err := client.For(f.planes["b"].Client(), kind.Lease).Get(ctx, "kube-system", internalplane.LeaderLease)
			require.NoError(t, err)
			return *lease.Spec.HolderIdentity
		}
		require.Contains(t, holder(), first)
		slow.Store(true)
		<-delayed // the limit in docs/failures.md counts from the first slow write, and allows for one failed election
		time.Sleep(10 * time.Second)
		require.NotContains(t, holder(), first)
		members, err := f.planes["b"].Members(ctx)
		require.NoError(t, err)
		require.Equal(t, "its disk is slow", members[2].Problem)
		require.True(t, members[2].SafeToStop && !members[2].Leader)
		require.ErrorContains(t, f.planes["b"].CheckStop(ctx, "c"), "member-1: its disk is slow")
		require.ErrorContains(t, f.planes[first].Health(), "store member-1: its disk is slow")
		require.NoError(t, f.planes["b"].RemoveMember(ctx, "c"), "a slow voter is still a voter")
	})
}

// slowLog takes half a second for each write while a flag is set.
type slowLog struct {
	store.LogStore
	slow    *atomic.Bool
	delayed chan<- struct{} // notified when a slow write begins
}

func (l *slowLog) StoreLogs(entries []*raft.Log) error {
	if l.slow.Load() {
		select {
		case l.delayed <- struct{}{}:
		default:
		}
		time.Sleep(500 * time.Millisecond)
	}
	return l.LogStore.StoreLogs(entries)
}
