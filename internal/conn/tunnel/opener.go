package tunnel

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	// OpenTimeout limits an attempt to open a tunnel.
	OpenTimeout = 10 * time.Second

	serverHeadStart = 200 * time.Millisecond // of each server over the next, in the search for a member
)

// Agent is an Opener's view of its agent. Servers are URLs.
type Agent struct {
	Current func() string // the server of the Standby
	Servers func() []string
	Direct  func(server string) bool                                     // reports whether it is known not to be a load balancer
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

// StandbyWorks reports that a member has responded over the Standby. pulsed is Hub.Pulsed, or 0 if it has promised no pulses.
// interval is that of Standby.Wants.
func (o *Opener) StandbyWorks(pulsed int, interval time.Duration) {
	o.post(func(r *openerRun) {
		r.wanted = interval
		r.endOutage(pulsed)
	})
}

// StandbyFailed reports that no member has responded over the Standby.
func (o *Opener) StandbyFailed() { o.post((*openerRun).loseStandby) }

// post drops an event if Run is behind or not running. All events are repeated.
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
		servers: map[string]*server{}, invited: map[string]time.Time{},
	}
	defer r.tunnels.Wait()
	defer r.timer.Stop()
	r.endOutage(0)
	for {
		select {
		case <-ctx.Done():
			return
		case event := <-o.events:
			event(r)
		case <-r.timer.C:
			if r.outage.IsZero() {
				r.loseStandby()
				r.silent = r.agent.Current()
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
	servers map[string]*server   // by URL
	invited map[string]time.Time // by member: when it last asked for a tunnel
	hasSole bool                 // a sole tunnel is open or being opened
	asked   time.Time            // when the last attempt of openAny began; zero after a tunnel has ended

	fleet  int         // the last notice.Pulse
	budget spareBudget // across outages
	outage time.Time   // since when the Standby has not worked; zero if it works
	timer  *time.Timer // for the next attempts during an outage, and otherwise for a missing pulse

	lost     bool          // the Standby has failed or been silent during this outage
	silent   string        // the server whose missing pulses are so far the only sign of this outage
	pulsed   time.Time     // when the last pulse arrived
	wanted   time.Duration // between pulses
	patience patience      // with pulses
}

// epoch has the tunnels since the last long loss of the Standby. Its cause may have broken earlier ones too, as a NAT's new address does.
type epoch struct {
	id     string
	ends   time.Time            // unless the Standby is back by then; zero while it works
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
	case n.Any && (n.Again || r.lacksTunnel()):
		r.openAny()
	case n.Isolated:
		r.notePulse()
		r.beginOutage()
	case n.Pulse > 0:
		r.notePulse()
		r.endOutage(n.Pulse)
	}
}

func (r *openerRun) lacksTunnel() bool {
	return len(r.epoch.open) == 0 && !r.hasSole
}

func (r *openerRun) pulseInterval() time.Duration { return max(r.wanted, pulseInterval(r.fleet)) }

func (r *openerRun) notePulse() {
	if delay := time.Since(r.pulsed) - r.pulseInterval(); delay < maxPatience { // a longer gap was an outage
		r.patience.observe(delay)
	}
	r.pulsed = time.Now()
}

func (r *openerRun) loseStandby() {
	if !r.lost {
		r.lost, r.epoch.ends = true, time.Now().Add(r.agent.Spread(epochGrace(r.fleet)))
	}
	r.beginOutage()
}

func (r *openerRun) beginOutage() {
	r.silent = ""
	if r.outage.IsZero() {
		r.outage = time.Now()
		r.timer.Reset(r.agent.Spread(spareSpread(r.fleet)))
	}
}

func (r *openerRun) endOutage(pulsed int) {
	r.outage, r.lost, r.epoch.ends = time.Time{}, false, time.Time{}
	r.timer.Stop()
	if pulsed > 0 {
		r.fleet = pulsed
		interval := r.pulseInterval()
		r.timer.Reset(interval + r.patience.atLeast(interval))
	}
}

func (r *openerRun) openTo(member string) {
	if time.Since(r.invited[member]) < ownHeadStart { // an invitation can arrive through each member
		return
	}
	r.invited[member] = time.Now()
	l := &lookup{run: r, member: member, untried: r.agent.Servers()}
	l.advance()
}

// openAny does not retry, because a member keeps asking for as long as a stream waits.
func (r *openerRun) openAny() {
	if time.Since(r.asked) < lateAfter {
		return
	}
	r.asked = time.Now()
	r.open(r.agent.Current(), offer{}, func(err error) {
		rejected, ok := errors.AsType[*rejection](err)
		switch {
		case ok && rejected.code == http.StatusConflict: // the tunnel that it has is slow
		case ok && rejected.code == http.StatusMisdirectedRequest: // the attempt was shared with a lookup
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
		conn, _, err := r.connect(offer{}, r.agent.Current())
		r.do(func() { r.agent.Report(err) })
		if err == nil {
			r.listener.Serve(r.ctx, conn)
		}
		r.do(func() { r.hasSole = false })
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

// do runs a function on the goroutine of Run, unless Run is stopping.
func (r *openerRun) do(f func()) {
	if r.ctx.Err() != nil {
		return
	}
	select {
	case r.events <- func(*openerRun) { f() }:
	case <-r.ctx.Done():
	}
}
