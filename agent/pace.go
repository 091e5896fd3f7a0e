package agent

import (
	"context"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// longestWatch is half of what a member allows, since an informer asks for up to twice as much.
	longestWatch = 30 * time.Minute

	// steadyPace is how long after a change the pace does not slow down. Members with different timeouts behind a load balancer would
	// otherwise make the agent reconnect all the time.
	steadyPace = 10 * time.Minute
)

// pacer adapts the agent's periodic work to its timeout, which it learns only from a heartbeat. It is the client of the agent's own
// watches. Only the heartbeat goroutine may call follow.
type pacer struct {
	client.Client
	identity *nodebootstrap.Identity
	period   atomic.Pointer[pacePeriod]
	changed  time.Time
	usual    atomic.Int64 // the argument of StretchWatch

	reconnected atomic.Pointer[latch] // set and replaced after each outage
}

// pacePeriod is canceled when the pace changes.
type pacePeriod struct {
	context.Context
	cancel context.CancelFunc
}

func newPacePeriod() *pacePeriod {
	ctx, cancel := context.WithCancel(context.Background())
	return &pacePeriod{ctx, cancel}
}

func newPacer(identity *nodebootstrap.Identity) *pacer {
	p := &pacer{Client: identity.Client, identity: identity}
	p.period.Store(newPacePeriod())
	p.reconnected.Store(newLatch())
	return p
}

// follow adopts the timeout of an acknowledgment. It reports whether the heartbeats must move to a new connection with different pings.
func (p *pacer) follow(timeout time.Duration) (reconnect bool) {
	was, now := p.identity.Pace(), agentapi.Pace(timeout)
	slowsDownTooSoon := now.Effective() > was.Effective() && time.Since(p.changed) < steadyPace
	if now.Effective() == was.Effective() || slowsDownTooSoon {
		return false
	}
	oldAfter, oldTimeout := p.identity.Pings()
	p.identity.SetPace(now)
	p.changed = time.Now()
	p.period.Swap(newPacePeriod()).cancel()
	newAfter, newTimeout := p.identity.Pings()
	return newAfter != oldAfter || newTimeout != oldTimeout
}

func (p *pacer) stretch(usual time.Duration) time.Duration { return p.identity.Pace().Stretch(usual) }

// StretchWatch is called by informers.
func (p *pacer) StretchWatch(usual time.Duration) time.Duration {
	p.usual.Store(int64(usual))
	return min(p.stretch(usual), longestWatch)
}

// NextReconnect is called by informers, which end their backoff when the channel is closed.
func (p *pacer) NextReconnect() <-chan struct{} { return p.reconnected.Load().done }

// noteReconnect is called after the first heartbeat that succeeds after a failure. The watches of a fleet are spread over the same period
// as its connections, which grows with its size.
func (p *pacer) noteReconnect(spread time.Duration) {
	time.AfterFunc(rand.N(max(spread, 0)+1), func() { p.reconnected.Swap(newLatch()).set() })
}

// Watch opens a watch that ends cleanly when the pace changes, so that its caller renews it. The caller must cancel ctx afterwards.
func (p *pacer) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	period := p.period.Load()
	ctx, cancel := context.WithCancelCause(ctx)
	w, err := p.Client.Watch(ctx, req)
	if asked := req.List.TimeoutSeconds; asked != nil && *asked < int64(p.StretchWatch(time.Duration(p.usual.Load()))/time.Second) {
		cancel(io.EOF) // the pace has changed during the informer's list
	}
	stop := context.AfterFunc(period, func() { cancel(io.EOF) })
	context.AfterFunc(ctx, func() { stop() })
	return w, err
}
