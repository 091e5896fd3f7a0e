package agents

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	outageInterval = time.Second // between checks of the open streams, while there is no quorum

	// rejoinTimeout is how long a member may take to find a quorum that an agent has found. After an outage, either can find it first.
	rejoinTimeout = 5 * time.Second
)

// openStreams has this member's streams to agents, whose tunnels outlast the quorum. It is safe for
// concurrent use.
type openStreams struct {
	all    syncmap.Map               // its keys are the *openStream
	outage atomic.Pointer[time.Time] // when the quorum was lost; nil while there is one
}

type openStream struct {
	to     endpoint
	whyNot func(outage time.Duration) string // returns why it must end after some time without a quorum, or ""
	end    context.CancelCauseFunc
}

// add registers a stream until ctx is canceled, and returns the context for it.
func (o *openStreams) add(ctx context.Context, s *openStream) context.Context {
	ctx, s.end = context.WithCancelCause(ctx)
	o.all.Store(s, nil)
	context.AfterFunc(ctx, func() { o.all.Delete(s) })
	return ctx
}

func (o *openStreams) list() (streams []*openStream) {
	for s := range o.all.Range {
		streams = append(streams, s.(*openStream))
	}
	return streams
}

func (o *openStreams) outageAge() time.Duration {
	if since := o.outage.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// followQuorum ends the streams that this member must not serve without a quorum.
func (p *Pools) followQuorum(ctx context.Context) {
	for rungroup.Sleep(ctx, outageInterval) {
		if quorum := p.quorum(); quorum.Err() != nil {
			p.superviseOutage(ctx, quorum)
		}
	}
}

// superviseOutage returns when a lost quorum is back.
func (p *Pools) superviseOutage(ctx, lost context.Context) {
	p.streams.outage.Store(new(time.Now()))
	defer p.streams.outage.Store(nil)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watched := map[endpoint]context.CancelFunc{}
	for ctx.Err() == nil && p.quorum() == lost {
		inUse, age := map[endpoint]bool{}, p.streams.outageAge()
		for _, s := range p.streams.list() {
			if why := s.whyNot(age); why != "" {
				s.end(p.noQuorum(why))
				continue
			}
			inUse[s.to] = true
			if watched[s.to] == nil {
				watching, stop := context.WithCancel(ctx)
				watched[s.to] = stop
				watchers.Go(func() { p.watchAgent(watching, s.to) })
			}
		}
		for to, stop := range watched {
			if !inUse[to] {
				stop()
				delete(watched, to)
			}
		}
		rungroup.Sleep(ctx, outageInterval)
	}
}

// watchAgent ends the streams to an agent whenever the agent has a quorum and this member has none.
func (p *Pools) watchAgent(ctx context.Context, to endpoint) {
	for ; ctx.Err() == nil; rungroup.Sleep(ctx, outageInterval) {
		if !to.awaitQuorum(ctx) || p.rejoins(ctx) || ctx.Err() != nil {
			continue
		}
		for _, s := range p.streams.list() {
			if s.to == to {
				s.end(to.hasQuorumError())
			}
		}
	}
}

func (p *Pools) rejoins(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	_, err := p.Store.Revision(ctx)
	return err == nil
}

// awaitQuorum waits until the agent has a quorum. It reports false if the request fails first.
func (e endpoint) awaitQuorum(ctx context.Context) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+agentapi.ServerName+agentapi.QuorumPath, nil)
	if err != nil {
		return false
	}
	resp, err := e.transport(true).RoundTrip(req)
	if err != nil {
		return false
	}
	_ = resp.Body.Close() // the status is enough
	return resp.StatusCode == agentapi.StatusHasQuorum
}

func (e endpoint) hasQuorumError() error {
	return e.pool.pools.noQuorum(fmt.Sprintf("%s %s has one: use another member", e.pool.Kind.Name, e.id.Name))
}

// noQuorum returns a 503, after which a client tries another member.
func (p *Pools) noQuorum(detail string) error {
	err := apierrors.NewServiceUnavailable(fmt.Sprintf("member %q has no quorum, and %s", p.Store.Name(), detail))
	err.ErrStatus.Details = &metav1.StatusDetails{RetryAfterSeconds: 1, Causes: []metav1.StatusCause{{Type: agentapi.NoQuorumCause}}}
	return err
}

// causedBody is a stream whose reads fail with the reason for which its context was canceled.
type causedBody struct {
	io.ReadCloser
	ctx context.Context
}

func (b causedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && b.ctx.Err() != nil {
		err = context.Cause(b.ctx)
	}
	return n, err
}
