package etcdapi_test

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/store"
)

// delayedConn is the dialing end of a connection between members.
type delayedConn struct {
	net.Conn
	cluster *cluster
	to      string
}

func (c *delayedConn) Write(p []byte) (int, error) {
	c.cluster.mu.Lock()
	delay := c.cluster.delays[c.to]
	c.cluster.mu.Unlock()
	if delay > 0 {
		<-time.After(delay)
	}
	return c.Conn.Write(p)
}

// newLaggingCluster returns three members, of which one follower receives the log late.
func newLaggingCluster(t *testing.T) (c *cluster, leader, lagging string) {
	c = newCluster(t, "a", "b", "c")
	c.members("a")
	<-time.After(3 * time.Second)
	leader = c.leader()
	lagging = map[string]string{"a": "b", "b": "c", "c": "a"}[leader]
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delays = map[string]time.Duration{addrOf("a"): time.Millisecond, addrOf("b"): time.Millisecond, addrOf("c"): time.Millisecond}
	c.delays[addrOf(lagging)] = 100 * time.Millisecond
	t.Cleanup(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		clear(c.delays)
	})
	return c, leader, lagging
}

func (c *cluster) add(via, url string) error {
	_, err := pb.NewClusterClient(c.conns[via]).MemberAdd(c.t.Context(), &pb.MemberAddRequest{PeerURLs: []string{url}})
	return err
}

func (c *cluster) remove(via, name string) error {
	_, err := pb.NewClusterClient(c.conns[via]).MemberRemove(c.t.Context(), &pb.MemberRemoveRequest{ID: store.MemberID(name)})
	return err
}

func TestMemberChangesThroughALaggingFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, lagging := newLaggingCluster(t)
		require.NoError(t, c.add(leader, "https://d:2380"))
		require.Contains(t, c.members(lagging), "d")
		require.NoError(t, c.remove(lagging, "d"))
		require.ErrorIs(t, c.remove(lagging, "d"), rpctypes.ErrGRPCMemberNotFound)

		require.NoError(t, c.add(leader, "https://e:2380"))
		require.ErrorIs(t, c.add(lagging, "https://e:2380"), rpctypes.ErrGRPCPeerURLExist)
		require.NoError(t, c.remove(leader, "e"))
		require.NoError(t, c.add(lagging, "https://f@e:2380"), "the address is free again")

		require.NoError(t, c.add(leader, "https://g:2380"))
		require.NoError(t, c.remove(lagging, "g"))
		require.NoError(t, c.remove(leader, "f"))
		_, err := pb.NewClusterClient(c.conns[lagging]).MemberUpdate(t.Context(),
			&pb.MemberUpdateRequest{ID: store.MemberID("f"), PeerURLs: []string{"https://e:2380"}})
		require.ErrorIs(t, err, rpctypes.ErrGRPCMemberNotFound)
	})
}

func TestOneOfConcurrentMemberChangesSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, _ := newLaggingCluster(t)
		race := func(rejection error, change func(via string) error) {
			t.Helper()
			callers := []string{"a", "b", "c", leader}
			results := make([]error, len(callers))
			var calls sync.WaitGroup
			for i, via := range callers {
				calls.Go(func() { results[i] = change(via) })
			}
			calls.Wait()
			counts := map[string]int{}
			for _, err := range results {
				counts[status.Convert(err).Message()]++
			}
			require.Equal(t, map[string]int{"": 1, status.Convert(rejection).Message(): len(callers) - 1}, counts)
		}
		race(rpctypes.ErrGRPCPeerURLExist, func(via string) error { return c.add(via, "https://d:2380") })
		race(rpctypes.ErrGRPCMemberNotFound, func(via string) error { return c.remove(via, "d") })
		addresses := make(chan string, 4)
		for _, host := range []string{"w", "x", "y", "z"} {
			addresses <- addrOf(host)
		}
		race(rpctypes.ErrGRPCMemberExist, func(via string) error { return c.add(via, "https://e@"+<-addresses) })
	})
}
