package tunnel

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/hostnet"
)

const (
	// OpenTimeout limits an attempt to open a tunnel.
	OpenTimeout = 10 * time.Second

	serverHeadStart = 200 * time.Millisecond // of each server over the next, in the search for a member

	// The pause between attempts to open spare tunnels grows with the outage. That for a server that has rejected one grows further.
	minSparePause    = time.Second
	maxSparePause    = 8 * time.Second
	maxRejectedPause = 5 * time.Minute
)

// Agent is an Opener's view of its agent. Servers are URLs.
type Agent struct {
	Current func() string // the server of the Standby
	Servers func() []string
	Connect func(ctx context.Context, server *url.URL) (net.Conn, error) // with TLS
	Serving func() bool                                                  // reports whether it has units that gateways may need
	Spread  func(time.Duration) time.Duration                            // returns this agent's fraction of a duration
	Report  func(error)                                                  // gets the outcome of attempts that a stream depends on
}

// Opener opens an agent's tunnels: those that members ask for, and spare ones to all servers while it cannot be asked. Members close them
// when they are idle. Its methods are safe for concurrent use, and only Run blocks.
type Opener struct {
	agent  Agent
	events chan func(*openerRun)
}

// NewOpener returns an Opener that has no tunnel yet.
func NewOpener(agent Agent) *Opener {
	return &Opener{agent: agent, events: make(chan func(*openerRun), 32)}
}

// Signal passes on a Standby's signal.
func (o *Opener) Signal() { o.post((*openerRun).openSole) }

// Notify passes on a Standby's notice. It ignores what a later release may add.
func (o *Opener) Notify(data []byte) {
	var n notice
	if json.Unmarshal(data, &n) == nil {
		o.post(func(r *openerRun) { r.follow(n) })
	}
}

// StandbyWorks reports that a member has responded over the Standby, and whether it has promised pulses.
func (o *Opener) StandbyWorks(pulses bool) { o.post(func(r *openerRun) { r.endOutage(pulses) }) }

// StandbyFailed reports that no member has.
func (o *Opener) StandbyFailed() { o.post((*openerRun).beginOutage) }

// post drops an event if Run is behind or not running. All are repeated.
func (o *Opener) post(event func(*openerRun)) {
	select {
	case o.events <- event:
	default:
	}
}

// Run passes the connections in all tunnels to a listener, until ctx is canceled.
func (o *Opener) Run(ctx context.Context, listener *Listener) {
	r := &openerRun{
		Opener: o, ctx: ctx, listener: listener, epoch: newEpoch(), timer: time.NewTimer(time.Hour),
		servers: map[string]string{}, invited: map[string]time.Time{},
	}
	defer r.tunnels.Wait()
	defer r.timer.Stop()
	r.endOutage(false)
	for {
		select {
		case <-ctx.Done():
			return
		case event := <-o.events:
			event(r)
		case <-r.timer.C:
			if r.outage.IsZero() {
				r.beginOutage()
			} else {
				r.openSpares()
			}
		}
	}
}

// openerRun is the state of Opener.Run. Only its goroutine changes it.
type openerRun struct {
	*Opener
	ctx      context.Context
	listener *Listener
	tunnels  sync.WaitGroup

	epoch   *epoch
	servers map[string]string    // by member: where it was last reached
	invited map[string]time.Time // by member: when it last asked for a tunnel
	hasSole bool                 // or is opening it
	asked   time.Time            // when the last attempt of openAny began; zero after a tunnel has ended

	fleet  int         // the last notice.Pulse
	outage time.Time   // since when the Standby does not work; zero if it does
	timer  *time.Timer // for the next attempts during an outage, and otherwise for a missing pulse
}

// epoch has the tunnels since the last outage began. Its cause may have broken earlier ones too, as when NAT changes its address.
type epoch struct {
	id     string
	open   map[string]int       // by server; without zeros
	paused map[string]time.Time // by server: until when it gets no spare
}

func newEpoch() *epoch {
	return &epoch{id: rand.Text(), open: map[string]int{}, paused: map[string]time.Time{}}
}

func (r *openerRun) follow(n notice) {
	switch {
	case n.Member != "":
		r.openTo(n.Member)
	case n.Any && (n.Again || len(r.epoch.open) == 0 && !r.hasSole):
		r.openAny()
	case n.Isolated:
		r.beginOutage()
	case n.Pulse > 0:
		r.fleet = n.Pulse
		r.endOutage(true)
	}
}

func (r *openerRun) beginOutage() {
	if r.outage.IsZero() {
		r.outage, r.epoch = time.Now(), newEpoch()
		r.timer.Reset(r.agent.Spread(time.Duration(r.fleet) * timePerAgent))
	}
}

func (r *openerRun) endOutage(pulses bool) {
	r.outage = time.Time{}
	r.timer.Stop()
	if pulses {
		r.timer.Reset(2 * pulseInterval(r.fleet))
	}
}

// openSpares does not wait for earlier attempts, which a load balancer may have sent to a silent member.
func (r *openerRun) openSpares() {
	age, e := time.Since(r.outage), r.epoch
	r.timer.Reset(max(min(age/4, maxSparePause), minSparePause, pulseInterval(r.fleet)))
	if !r.agent.Serving() {
		return
	}
	for _, server := range r.agent.Servers() {
		if e.open[server] > 0 || time.Now().Before(e.paused[server]) {
			continue
		}
		r.open(offer{epoch: e.id, spare: true}, []string{server}, func(_ string, err error) {
			if errors.As(err, new(*rejection)) {
				e.paused[server] = time.Now().Add(min(age, maxRejectedPause))
			}
		})
	}
}

// openTo tries all servers, since a member cannot know the address at which an agent reaches it. If none leads there, it keeps relaying.
func (r *openerRun) openTo(member string) {
	if time.Since(r.invited[member]) < ownHeadStart { // an invitation can arrive through each member
		return
	}
	r.invited[member] = time.Now()
	known, servers := slices.Collect(maps.Values(r.servers)), r.agent.Servers()
	rank := func(server string) int {
		switch {
		case server == r.servers[member]:
			return 0
		case slices.Contains(known, server):
			return 2
		}
		return 1
	}
	slices.SortStableFunc(servers, func(a, b string) int { return rank(a) - rank(b) })
	r.open(offer{epoch: r.epoch.id, member: member}, servers, func(server string, err error) {
		if err == nil {
			r.servers[member] = server
		}
	})
}

// openAny does not retry, because a member keeps asking for as long as a stream waits.
func (r *openerRun) openAny() {
	if time.Since(r.asked) < lateAfter {
		return
	}
	r.asked = time.Now()
	r.open(offer{epoch: r.epoch.id}, []string{r.agent.Current()}, func(_ string, err error) {
		rejected, ok := errors.AsType[*rejection](err)
		switch {
		case ok && rejected.code == http.StatusConflict: // the tunnel that it has is slow
		case ok && (rejected.code == http.StatusForbidden || rejected.code == http.StatusNotFound): // it may run release 2ca0ad0b
			r.openSole()
		default:
			r.agent.Report(err)
		}
	})
}

func (r *openerRun) openSole() {
	if r.hasSole {
		return
	}
	r.hasSole = true
	r.tunnels.Go(func() {
		conn, _, err := r.connect(offer{}, []string{r.agent.Current()})
		r.do(func() { r.agent.Report(err) })
		if err == nil {
			r.listener.Serve(r.ctx, conn)
		}
		r.do(func() { r.hasSole = false })
	})
}

// open opens and serves a tunnel of the current epoch in the background. It calls opened on the goroutine of Run.
func (r *openerRun) open(o offer, servers []string, opened func(server string, err error)) {
	e := r.epoch
	r.tunnels.Go(func() {
		conn, server, err := r.connect(o, servers)
		r.do(func() { opened(server, err) })
		if err != nil {
			return
		}
		r.do(func() { e.open[server]++ })
		serveStreams(r.ctx, r.listener.windows.server(conn), r.serveRequest)
		r.do(func() {
			if e.open[server]--; e.open[server] == 0 {
				delete(e.open, server)
			}
			r.asked = time.Time{}
			delete(r.invited, o.member)
			clear(e.paused) // this tunnel may be why they were rejected
		})
	})
}

// serveRequest serves a stream or a notice in a tunnel.
func (r *openerRun) serveRequest(w http.ResponseWriter, req *http.Request) {
	if req.Method == http.MethodGet {
		r.Notify([]byte(req.URL.Query().Get("notice")))
		return
	}
	r.listener.serveStream(w, req)
}

// do runs a function on the goroutine of Run, unless that is ending.
func (r *openerRun) do(f func()) {
	if r.ctx.Err() != nil {
		return
	}
	select {
	case r.events <- func(*openerRun) { f() }:
	case <-r.ctx.Done():
	}
}

// connect returns a tunnel to the first server that accepts an offer.
func (r *openerRun) connect(o offer, servers []string) (_ net.Conn, server string, _ error) {
	type accepted struct {
		net.Conn
		server string
	}
	var attempts []hostnet.Attempt
	for _, server := range servers {
		attempts = append(attempts, func(ctx context.Context) (net.Conn, error) {
			u, err := url.Parse(server)
			if err != nil {
				return nil, err
			}
			conn, err := r.agent.Connect(ctx, u)
			if err == nil {
				conn, err = upgrade(ctx, conn, o.url(u))
			}
			return accepted{conn, server}, err
		})
	}
	ctx, cancel := context.WithTimeout(r.ctx, OpenTimeout)
	defer cancel()
	conn, err := hostnet.Race(serverHeadStart, attempts...)(ctx)
	first, _ := conn.(accepted)
	return first.Conn, first.server, err
}
