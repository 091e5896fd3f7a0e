package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// warnPause is how long nothing is said of more refused connections: whoever was refused tries again at once.
const warnPause = 10 * time.Second

// refused tells of a connection that was not taken. One that was lost on the way is nothing to tell.
func (p *Peers) refused(from net.Addr, err error) {
	var lost net.Error
	if errors.Is(err, io.EOF) || errors.As(err, &lost) || errors.Is(err, net.ErrClosed) {
		p.logger.Debugw("a connection was lost before it began", "from", from, "error", err)
		return
	}
	p.mu.Lock()
	loud := time.Since(p.warned) > warnPause
	if loud {
		p.warned = time.Now()
	}
	p.mu.Unlock()
	if loud {
		p.logger.Warnw("a connection was refused", "from", from, "error", err)
	} else {
		p.logger.Infow("a connection was refused", "from", from, "error", err)
	}
}

// unreached tells that a member can't be reached, when that begins, and when there is another reason.
func (p *Peers) unreached(to Peer, err error) {
	if errors.Is(err, fault.ErrClosed) || errors.Is(err, context.Canceled) {
		return
	}
	reason := err.Error()
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Err != nil {
		reason = op.Err.Error() // without the port, which is another each time
	}
	p.mu.Lock()
	before, already := p.silent[to.Name]
	changed := before.reason != reason && !errors.Is(err, errDialing)
	loud := !already || (changed && time.Since(before.at) > time.Second)
	if loud {
		p.silent[to.Name] = silence{time.Now(), reason}
	}
	p.mu.Unlock()
	if loud {
		p.logger.Warnw("a member can't be reached", "member", to.Name, "at", to.Addr, "error", err)
	}
}

func (p *Peers) reached(to Peer) {
	p.mu.Lock()
	_, silent := p.silent[to.Name]
	delete(p.silent, to.Name)
	p.mu.Unlock()
	if silent {
		p.logger.Infow("a member is reached again", "member", to.Name, "at", to.Addr)
	}
}

func (p *Peers) recordDial(name string, err error) {
	if errors.Is(err, fault.ErrClosed) || errors.Is(err, context.Canceled) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dialed[name] == nil || !errors.Is(err, errDialing) { // an attempt that was made has the better reason
		p.dialed[name] = err
	}
}

// DialErrors describes, by name, the failure of the last attempt to connect to each member. It omits members that were reached.
func (p *Peers) DialErrors() map[string]string {
	members := p.cfg.Members()
	p.mu.Lock()
	defer p.mu.Unlock()
	reasons := map[string]string{}
	for _, m := range members {
		switch err := p.dialed[m.Name]; {
		case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
			reasons[m.Name] = err.Error() + " (it is starting or stopping, it rejects this member's certificate, or only one side uses TLS)"
		case err != nil:
			reasons[m.Name] = err.Error()
		}
	}
	return reasons
}

// silence is since when a member can't be reached, and why.
type silence struct {
	at     time.Time
	reason string
}
