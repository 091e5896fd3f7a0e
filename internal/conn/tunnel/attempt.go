package tunnel

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"time"
)

const (
	// A further attempt joins those in progress after this pause for each of them. Through a load balancer it may reach another member. At a
	// member's own address it only helps after a change in the network.
	balancedOverlap = time.Second
	directOverlap   = OpenTimeout / 2

	// maxLag limits how long after an attempt the notices that preceded it are still expected.
	maxLag = 3 * time.Second
)

// server is an Opener's state for one URL. All requests for a tunnel there share their attempts, since each costs both ends a TLS
// handshake, and the requests multiply just when handshakes are slow.
type server struct {
	member  string // the member that responded last
	pending int    // the number of pending attempts
	newest  *attempt
}

// attempt is the opening of one tunnel.
type attempt struct {
	began   time.Time
	waiters []func(error)
	ended   bool
	err     error
	expires time.Time // until then, its outcome also applies to further requests
}

func (r *openerRun) server(address string) *server {
	if r.servers[address] == nil {
		r.servers[address] = &server{}
	}
	return r.servers[address]
}

// open opens a tunnel, or shares a recent attempt. It calls ended on the goroutine of Run, possibly at once.
func (r *openerRun) open(address string, o offer, ended func(error)) {
	s := r.server(address)
	switch a := s.newest; {
	case a != nil && time.Now().Before(a.expires):
		ended(a.err)
	case a != nil && !a.ended && time.Since(a.began) < time.Duration(s.pending)*r.overlap(address):
		a.waiters = append(a.waiters, ended)
	default:
		s.newest = &attempt{began: time.Now(), waiters: []func(error){ended}}
		r.start(s.newest, address, o)
	}
}

func (r *openerRun) overlap(address string) time.Duration {
	if r.agent.Direct(address) {
		return directOverlap
	}
	return balancedOverlap
}

// start opens and serves a tunnel of the current epoch in the background.
func (r *openerRun) start(a *attempt, address string, o offer) {
	s, e := r.server(address), r.epoch
	o.epoch = e.id
	s.pending++
	r.tunnels.Go(func() {
		conn, member, err := r.connect(o, address)
		r.do(func() { s.end(a, member, err) })
		if err != nil {
			return
		}
		r.do(func() { e.open[address]++ })
		serveStreams(r.ctx, r.listener.windows.server(conn), r.serveRequest)
		r.do(func() {
			if e.open[address]--; e.open[address] == 0 {
				delete(e.open, address)
			}
			r.asked, a.expires = time.Time{}, time.Time{}
			delete(r.invited, member)
			clear(e.paused) // this tunnel may be why they were rejected
		})
	})
}

func (s *server) end(a *attempt, member string, err error) {
	s.pending--
	a.ended, a.err = true, err
	if member != "" {
		s.member, a.expires = member, time.Now().Add(min(time.Since(a.began), maxLag))
	}
	for _, ended := range a.waiters {
		ended(err)
	}
	a.waiters = nil
}

// connect makes an offer to a server. It returns the member's name with a rejection too.
func (r *openerRun) connect(o offer, address string) (_ net.Conn, member string, _ error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(r.ctx, OpenTimeout)
	defer cancel()
	conn, err := r.agent.Connect(ctx, u)
	if err != nil {
		return nil, "", err
	}
	if o.spare { // a dial that fails costs the server nothing
		r.do(func() { r.budget.spend(r.fleet) })
	}
	return upgrade(ctx, conn, o.url(u))
}

// lookup tries servers until one leads to the given member, since a member cannot know the address at which an agent reaches it. If none
// does, the member keeps relaying. A tunnel to another member stays as a spare, since its handshake is paid for.
type lookup struct {
	run     *openerRun
	member  string
	untried []string
	pending int
}

// advance tries the most likely server. A server that has led to another member waits until all earlier attempts have ended.
func (l *lookup) advance() {
	r := l.run
	i := slices.IndexFunc(l.untried, func(address string) bool { return r.server(address).member == l.member })
	if i < 0 {
		i = slices.IndexFunc(l.untried, func(address string) bool { return r.server(address).member == "" })
	}
	if len(l.untried) == 0 || (i < 0 && l.pending > 0) {
		return
	}
	address := l.untried[max(0, i)]
	l.untried = slices.DeleteFunc(l.untried, func(other string) bool { return other == address })
	l.pending++
	headStart := time.AfterFunc(serverHeadStart, func() { r.do(l.advance) })
	r.open(address, offer{member: l.member}, func(err error) {
		headStart.Stop()
		l.pending--
		settled := err == nil || errors.As(err, new(*rejection)) || r.agent.Direct(address)
		if settled && r.server(address).member == l.member {
			l.untried = nil
		}
		l.advance()
	})
}
