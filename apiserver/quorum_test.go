package apiserver_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

// members is a store of three members whose connections can be cut.
type members struct {
	stores map[string]*store.Store
	mu     sync.Mutex
	cut    func(from, to string, raft bool) bool // for connections that from has dialed; nil: none are cut
}

func (m *members) setCut(cut func(from, to string, raft bool) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cut = cut
}

// cutConn drops what is written while it is cut. It can't be used afterwards.
type cutConn struct {
	net.Conn
	members     *members
	from, to    string
	first, lost bool
	raft        bool
}

func (c *cutConn) Write(p []byte) (int, error) {
	c.members.mu.Lock()
	if c.first {
		c.first, c.raft = false, p[0] == 'R'
	}
	c.lost = c.lost || (c.members.cut != nil && c.members.cut(c.from, c.to, c.raft))
	lost := c.lost
	c.members.mu.Unlock()
	if lost {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func startMembers(t *testing.T) *members {
	m := &members{stores: map[string]*store.Store{}}
	peers := []store.Peer{{Name: "a", Addr: "a"}, {Name: "b", Addr: "b"}, {Name: "c", Addr: "c"}}
	listeners := map[string]*memnet.Listener{"a": memnet.Listen("a"), "b": memnet.Listen("b"), "c": memnet.Listen("c")}
	for _, p := range peers {
		st, err := store.Open(t.Context(), store.Config{
			Name: p.Name, Peers: peers, Listener: listeners[p.Name], MemoryDisk: &store.MemoryDisk{},
			Dial: func(ctx context.Context, to string) (net.Conn, error) {
				conn, err := listeners[to].Dial(ctx)
				if err != nil {
					return nil, err
				}
				return &cutConn{Conn: conn, members: m, from: p.Name, to: to, first: true}, nil
			},
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, st.Close()) })
		m.stores[p.Name] = st
	}
	require.NoError(t, m.stores["a"].TransferLeadership(t.Context(), "a"))
	return m
}

func serveGet(t *testing.T, s *apiserver.Server, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	return w
}

func TestQuorumEndsWithAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMembers(t)
		s, _ := startOn(t, m.stores["c"])
		before := s.Quorum()
		require.NoError(t, before.Err())

		m.setCut(func(from, to string, _ bool) bool { return from == "c" || to == "c" })
		time.Sleep(10 * time.Second)
		require.True(t, apierrors.IsServiceUnavailable(context.Cause(before)), "%v", context.Cause(before))
		require.Error(t, s.Quorum().Err())

		m.setCut(nil)
		time.Sleep(30 * time.Second)
		require.NoError(t, s.Quorum().Err())
	})
}

func TestMemberWithoutQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		at  string
		cut func(from, to string, raft bool) bool
	}{
		"follower cut off":     {"c", func(from, to string, _ bool) bool { return from == "c" || to == "c" }},
		"leader cut off":       {"a", func(from, to string, _ bool) bool { return from == "a" || to == "a" }},
		"can't be reached":     {"c", func(_, to string, _ bool) bool { return to == "c" }},
		"can't reach others":   {"c", func(from, _ string, _ bool) bool { return from == "c" }},
		"gets no Raft entries": {"c", func(_, to string, raft bool) bool { return to == "c" && raft }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				m := startMembers(t)
				s, c := startOn(t, m.stores[tc.at], func(cfg *apiserver.Config) { cfg.AllowAnonymous = true })
				maps := client.For(c, kind.ConfigMap)
				w, err := maps.Watch(ctx)
				require.NoError(t, err)
				rbac := authz.NewRBAC(c)
				require.Equal(t, http.StatusOK, serveGet(t, s, "/readyz/etcd").Code)

				m.setCut(tc.cut)
				soon, cancel := context.WithTimeout(ctx, 10*time.Second)
				defer cancel()
				_, err = w.Next(soon)
				require.True(t, apierrors.IsServiceUnavailable(err), "%v", err)
				require.NoError(t, w.Close())
				_, err = maps.Watch(ctx, client.FromRevision(1))
				require.True(t, apierrors.IsServiceUnavailable(err), "%v", err)
				_, err = rbac.Authorize(ctx, authz.Attributes{Verb: "get", Path: "/readyz"})
				require.NoError(t, err, "authorization goes on")
				require.Contains(t, serveGet(t, s, "/readyz").Body.String(), "[-]etcd failed")
				require.Contains(t, serveGet(t, s, "/readyz").Body.String(), "has no quorum")
				for path, code := range map[string]int{
					"/readyz": 500, "/readyz/etcd": 500, "/healthz/etcd": 500, "/livez": 200, "/livez/etcd": 200, "/version": 200,
					"/api/v1/configmaps": 503, "/api/v1/configmaps?watch=1&resourceVersion=0": 503, "/api/v1/configmaps?resourceVersion=0": 200,
				} {
					require.Equal(t, code, serveGet(t, s, path).Code, path)
				}
				require.Equal(t, "1", serveGet(t, s, "/api/v1/configmaps").Header().Get("Retry-After"))

				m.setCut(nil)
				time.Sleep(30 * time.Second)
				require.Equal(t, http.StatusOK, serveGet(t, s, "/readyz").Code)
				w, err = maps.Watch(ctx)
				require.NoError(t, err)
				require.NoError(t, w.Close())
			})
		})
	}
}

func TestElectionKeepsWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMembers(t)
		_, c := startOn(t, m.stores["c"])
		w, err := client.For(c, kind.ConfigMap).Watch(t.Context())
		require.NoError(t, err)
		m.setCut(func(from, to string, _ bool) bool { return from == "a" || to == "a" })
		minute, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = w.Next(minute)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NoError(t, w.Close())
		status, err := m.stores["c"].Status(t.Context())
		require.NoError(t, err)
		require.Contains(t, []string{"b", "c"}, status.LeaderName)
	})
}
