package tunnel

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	leaderInterval = 5 * time.Second  // a member that has no leader twice in a row closes its tunnels
	ownerInterval  = 15 * time.Second // between checks for tunnels that are idle, or whose owners were replaced
)

// Members is a Hub's view of its cluster.
type Members struct {
	Others    func() []string
	HasLeader func() bool
	Dial      func(ctx context.Context, name string) (net.Conn, error)
	Accept    func(ctx context.Context) (net.Conn, error) // an error is permanent
}

// Owner is the machine at the other end of a tunnel.
type Owner struct {
	Key      string                     // from its certificate
	Replaced func(context.Context) bool // reports whether another machine has taken its name
	OnDemand bool                       // it opens a tunnel when its Standby is signaled
}

// Hub holds one member's tunnels. It is safe for concurrent use.
type Hub struct {
	members Members
	limit   int
	relays  *http.Transport // to other members
	running context.Context // canceled when Run returns
	stop    context.CancelFunc
	streams streamlimit.Table

	mu       sync.Mutex
	tunnels  map[string]*tunnel  // by key
	standbys map[string]*standby // by key
}

type tunnel struct {
	Owner
	client *http.ClientConn
	close  context.CancelFunc

	// Guarded by Hub.mu.
	streams int
	used    time.Time // when it was opened, or a stream last ended
}

// NewHub returns a Hub for about limit tunnels.
func NewHub(members Members, limit int) *Hub {
	h := &Hub{members: members, limit: limit, tunnels: map[string]*tunnel{}, standbys: map[string]*standby{}}
	h.running, h.stop = context.WithCancel(context.Background())
	h.relays = newTransport(h.dialMember)
	return h
}

// Run serves the other members and supervises the tunnels. When ctx is canceled, it closes them.
func (h *Hub) Run(ctx context.Context) error {
	defer h.relays.CloseIdleConnections()
	defer h.stop()
	defer h.endStandbys()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.closeWhenIsolated(ctx) })
	wg.Go(func() { h.closeUnused(ctx) })
	for {
		conn, err := h.members.Accept(ctx)
		if err != nil { // the tunnels work without other members
			return nil
		}
		wg.Go(func() { serveStreams(ctx, conn, h.relay) })
	}
}

// closeWhenIsolated makes machines move their tunnels to a member that the others can reach.
func (h *Hub) closeWhenIsolated(ctx context.Context) {
	for hadLeader := true; rungroup.Sleep(ctx, leaderInterval); {
		hasLeader := h.members.HasLeader()
		if !hasLeader && !hadLeader {
			h.endStandbys()
			for _, t := range h.all() {
				t.close()
			}
		}
		hadLeader = hasLeader
	}
}

func (h *Hub) closeUnused(ctx context.Context) {
	for rungroup.Sleep(ctx, ownerInterval) {
		for _, t := range h.all() {
			if h.removeIfIdle(t) || t.Replaced(ctx) {
				t.close()
			}
		}
	}
}

// Serve turns an authenticated request into its owner's tunnel, in place of an earlier one. It returns when the tunnel is closed,
// which canceling the request's context also does.
func (h *Hub) Serve(w http.ResponseWriter, r *http.Request, owner Owner) {
	switch {
	case !duplex.Requested(r) || r.ContentLength != 0:
		http.Error(w, "want a POST without a body, and with Upgrade: "+duplex.Protocol, http.StatusBadRequest)
	case !h.members.HasLeader():
		http.Error(w, "this member has no leader", http.StatusServiceUnavailable)
	case owner.Replaced(r.Context()):
		http.Error(w, "another agent has joined under this name", http.StatusForbidden)
	case !h.hasCapacity(owner.Key):
		http.Error(w, fmt.Sprintf("this member has its maximum of %d tunnels: raise MaxConnections", h.limit), http.StatusTooManyRequests)
	default:
		conn, err := duplex.Accept(w)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		h.hold(r.Context(), conn, owner)
	}
}

func (h *Hub) hold(ctx context.Context, conn net.Conn, owner Owner) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.running, cancel)()
	defer duplex.CloseOnCancel(ctx, conn)()
	transport := newTransport(func(context.Context, string, string) (net.Conn, error) { return &cancelConn{conn, cancel}, nil })
	client, err := transport.NewClientConn(ctx, "http", "tunnel:80")
	if err != nil { // the machine connects again
		return
	}
	t := &tunnel{Owner: owner, client: client, close: cancel, used: time.Now()}
	if older := h.add(t); older != nil {
		older.close()
	}
	<-ctx.Done()
	h.remove(t)
}

func (h *Hub) hasCapacity(key string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.tunnels) < h.limit || h.tunnels[key] != nil
}

func (h *Hub) add(t *tunnel) (older *tunnel) {
	h.mu.Lock()
	defer h.mu.Unlock()
	older = h.tunnels[t.Key]
	h.tunnels[t.Key] = t
	if s := h.standbys[t.Key]; s != nil && s.opened != nil {
		close(s.opened)
		s.opened = nil
	}
	return older
}

func (h *Hub) remove(t *tunnel) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tunnels[t.Key] == t {
		delete(h.tunnels, t.Key)
	}
}

func (h *Hub) all() []*tunnel {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.tunnels))
}
