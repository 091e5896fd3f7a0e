package controller

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// failuresAfterReconnect is where a backoff resumes after an outage. The first retry may still fail, such as for an expired revision, and
// must not be followed by the longest pause. Zero would cause a burst of requests whenever an overloaded server responds in between.
const failuresAfterReconnect = 3

// reconnector is the client of an agent, whose heartbeats show when an outage has ended.
type reconnector interface {
	// NextReconnect returns a channel that is closed after the next outage.
	NextReconnect() <-chan struct{}
}

// nextReconnect returns nil for a client that knows nothing of outages.
func nextReconnect(c client.Client) <-chan struct{} {
	if r, ok := c.(reconnector); ok {
		return r.NextReconnect()
	}
	return nil
}

// wait pauses until the delay has passed, ctx is canceled, or an outage has ended.
func (b *backoff) wait(ctx context.Context, delay time.Duration, reconnected <-chan struct{}) {
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	case <-reconnected:
		b.failures = min(b.failures, failuresAfterReconnect)
	}
}
