package tunnel

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/conn/streammemory"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	leaderInterval = 5 * time.Second  // a member that has no leader twice in a row closes its sole tunnels
	ownerInterval  = 15 * time.Second // between checks for tunnels that are idle, or whose owners were replaced
)

// Members is a Hub's view of its cluster.
type Members struct {
	Self      func() string
	Others    func() []string
	HasLeader func() bool
	Dial      func(ctx context.Context, name string) (net.Conn, error)
	Accept    func(ctx context.Context) (net.Conn, error) // an error is permanent
	Serve     http.HandlerFunc                            // responds to the AskMember of others; nil means 404
}

// Owner is the machine at the other end of a tunnel.
type Owner struct {
	Key      string                     // from its certificate
	Replaced func(context.Context) bool // reports whether another machine has taken its name
	OnDemand bool                       // it opens a tunnel when its Standby is signaled
}

// Hub holds one member's tunnels. It is safe for concurrent use.
type Hub struct {
	members      Members
	tunnels      table
	relays       *http.Transport // to other members
	pooledRelays *http.Transport // likewise, for Route.Pooled
	running      context.Context // canceled when Run returns
	stop         context.CancelFunc
	streams      streamlimit.Table
	windows      windowPool
	intake       hostnet.Intake // for dials
	pulsed       atomic.Int64   // the last notice.Pulse
	used         chan struct{}  // gets a value for each tunnel, standby and invitation

	outageEnds atomic.Pointer[time.Time] // of the latest outage of the quorum, at the latest so far; nil before the first

	mu          sync.Mutex             // locked before the mutex of tunnels
	invitations map[string]*invitation // by key
	standbys    map[string]*standby    // by key
}

// NewHub returns a Hub for about limit tunnels.
func NewHub(members Members, limit int) *Hub {
	h := &Hub{members: members, intake: hostnet.NewIntake(), invitations: map[string]*invitation{}, standbys: map[string]*standby{}}
	h.tunnels.limit, h.tunnels.byKey = limit, map[string][]*tunnel{}
	limits := streammemory.Current()
	h.streams.Capacity, h.streams.Scope = limits.Member, streamlimit.MemberMemory
	h.windows.free, h.used = limits.Windows, make(chan struct{}, 1)
	h.running, h.stop = context.WithCancel(context.Background())
	h.relays, h.pooledRelays = h.newRelays(), h.newPooledRelays()
	return h
}

// Run serves the other members and supervises the tunnels. When ctx is canceled, it closes them.
func (h *Hub) Run(ctx context.Context) error {
	defer h.relays.CloseIdleConnections()
	defer h.pooledRelays.CloseIdleConnections()
	defer h.stop()
	defer h.endStandbys()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.supervise(ctx) })
	for {
		conn, err := h.members.Accept(ctx)
		if err != nil { // the tunnels work without other members
			return nil
		}
		wg.Go(func() { serveStreams(ctx, h.windows.server(conn), h.serveMember) })
	}
}

// supervise runs the periodic work from the first use on, so a control plane without machines never wakes for it.
func (h *Hub) supervise(ctx context.Context) {
	select {
	case <-h.used:
	case <-ctx.Done():
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { h.closeWhenIsolated(ctx) })
	wg.Go(func() { h.closeUnused(ctx) })
	h.sendPulses(ctx)
	wg.Wait()
}

// closeWhenIsolated makes machines move their Standby and their sole tunnel to a member that the others can reach.
func (h *Hub) closeWhenIsolated(ctx context.Context) {
	for hadLeader := true; rungroup.Sleep(ctx, leaderInterval); {
		hasLeader := h.members.HasLeader()
		if !hasLeader {
			h.outageEnds.Store(new(time.Now().Add(leaderInterval)))
		}
		if !hasLeader && !hadLeader {
			h.endStandbys()
			for _, t := range h.tunnels.all() {
				if t.offer.sole() {
					t.close()
				}
			}
		}
		hadLeader = hasLeader
	}
}

// closeUnused closes the tunnels of replaced machines, and the idle ones that it could ask for again.
//
// It can ask for none without a leader, nor until the agents have found the quorum again. So idle time counts only from the end of an
// outage. Otherwise all tunnels that it has kept would close at once, and be opened again when the members are busiest.
func (h *Hub) closeUnused(ctx context.Context) {
	for rungroup.Sleep(ctx, ownerInterval) {
		h.forgetInvitations()
		if !h.members.HasLeader() {
			continue
		}

		outageEnds := h.outageEnds.Load()
		for _, t := range h.tunnels.all() {
			if outageEnds == nil || time.Since(*outageEnds) >= idleTimeout {
				h.tunnels.closeIfIdle(t)
			}
			if t.Replaced(ctx) {
				t.close()
			}
		}
	}
}

// Serve turns an authenticated request into its owner's newest tunnel. It returns when the tunnel is closed, which canceling the request's
// context also does.
func (h *Hub) Serve(w http.ResponseWriter, r *http.Request, owner Owner) {
	o, self := offerOf(r.URL), h.members.Self()
	misdirected := o.member != "" && o.member != self
	o.spare = o.spare || misdirected
	w.Header().Set(memberHeader, url.QueryEscape(self))
	switch {
	case !duplex.Requested(r) || r.ContentLength != 0:
		http.Error(w, "want a POST without a body, and with Upgrade: "+duplex.Protocol, http.StatusBadRequest)
	case misdirected && h.tunnels.crowded():
		http.Error(w, "this is another member", http.StatusMisdirectedRequest)
	case o.sole() && !h.members.HasLeader():
		http.Error(w, "this member has no leader", http.StatusServiceUnavailable)
	case owner.Replaced(r.Context()):
		http.Error(w, "another agent has joined under this name", http.StatusForbidden)
	default:
		h.hold(r.Context(), w, &tunnel{Owner: owner, offer: o, used: time.Now()})
	}
}

func (h *Hub) hold(ctx context.Context, w http.ResponseWriter, t *tunnel) {
	rungroup.Notify(h.used)
	ctx, t.close = context.WithCancel(ctx)
	defer h.tunnels.close(t)
	defer context.AfterFunc(h.running, t.close)()
	if r := h.tunnels.reserve(t); r != nil {
		http.Error(w, r.message, r.code)
		return
	}
	conn, err := duplex.Accept(w)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer duplex.CloseOnCancel(ctx, conn)()
	t.conn = h.windows.client(&cancelConn{heardConn{conn, t}, t.close})
	transport := newTransport(func(context.Context, string, string) (net.Conn, error) { return t.conn, nil })
	client, err := transport.NewClientConn(ctx, "http", "tunnel:80")
	if err != nil { // the machine connects again
		return
	}
	h.tunnels.open(t, client)
	h.endDemand(t.Key)
	h.endInvitation(t.Key)
	<-ctx.Done()
}
