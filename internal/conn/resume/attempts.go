package resume

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/backoff"
	"github.com/keelson-dev/keelson/internal/seeded"
)

const (
	// BaseDelay and MaxDelay bound the pause between two attempts.
	BaseDelay = 50 * time.Millisecond
	MaxDelay  = 30 * time.Second

	// UnavailableDelay bounds the pause after a 503 that ended a stream, or that came from a server in this process.
	UnavailableDelay = time.Second

	// WorkingStream is how long a stream must stay open to end a series of failures. A server may accept every watch and fail it at once.
	WorkingStream = time.Second

	// steadyStream is how long an attempt must last for the next retry to be quick again.
	steadyStream = 10 * time.Second

	// A watch over the network is renewed after between once and twice leastWatch, as client-go does, so that none stays deaf permanently.
	leastWatch = 5 * time.Minute
	watchGrace = 30 * time.Second // how long the server may be late in ending it

	// failuresAfterReconnect is where the backoff resumes after an outage. The first retry may still fail, such as for an expired revision,
	// and must not be followed by the longest pause. Zero would cause a burst of requests whenever an overloaded server responds.
	failuresAfterReconnect = 3
)

// Attempts paces the attempts of one list and watch. Call Begin, End and Wait for each.
type Attempts struct {
	// MustList means that there is nothing to resume. The caller may set it after End, for a reason of its own.
	MustList bool

	client    any
	inProcess bool
	retry     backoff.Exponential
	stuckAt   int64 // the revision at which the last stream failed for a reason that may recur, or -1

	began       time.Time
	reconnected <-chan struct{} // nil if the client knows nothing of outages
}

// quietClient is the client of an agent, whose watches last longer if its timeout is long.
type quietClient interface {
	StretchWatch(usual time.Duration) time.Duration
}

// reconnector is the client of an agent, whose heartbeats show when an outage has ended.
type reconnector interface {
	// NextReconnect returns a channel that is closed after the next outage.
	NextReconnect() <-chan struct{}
}

// NewAttempts returns the attempts of a client.Client. inProcess means that there is no connection that could die unnoticed.
func NewAttempts(client any, inProcess bool) *Attempts {
	retry := backoff.Exponential{Base: BaseDelay, Max: MaxDelay}
	return &Attempts{MustList: true, client: client, inProcess: inProcess, retry: retry, stuckAt: -1}
}

// Begin returns the context of an attempt, and the timeout that its watch asks for, which may be nil.
func (a *Attempts) Begin(ctx context.Context) (_ context.Context, timeoutSeconds *int64, _ context.CancelFunc) {
	a.began = time.Now()
	if c, ok := a.client.(reconnector); ok {
		a.reconnected = c.NextReconnect()
	}
	if a.inProcess {
		ctx, cancel := context.WithCancel(ctx)
		return ctx, nil, cancel
	}

	least := leastWatch
	if c, ok := a.client.(quietClient); ok {
		least = c.StretchWatch(least)
	}
	lasts := (least + seeded.Jitter(least)).Truncate(time.Second)
	ctx, cancel := context.WithTimeout(ctx, lasts+watchGrace)
	return ctx, new(int64(lasts / time.Second)), cancel
}

// End records whether an attempt has opened a stream, how far the reader has come, and why the attempt has ended. It returns the pause
// before the next one, which is 0 if the server has ended the stream in order.
func (a *Attempts) End(opened bool, revision int64, err error) time.Duration {
	a.MustList = (a.MustList && !opened) || Expired(err) || errors.Is(err, ErrUnusable)
	if opened {
		// An event that cannot be decoded or converted fails every stream that resumes before it. Only a list gets past it.
		was := a.stuckAt
		a.stuckAt = -1
		if !transient(err) {
			a.stuckAt = revision
			a.MustList = a.MustList || revision == was
		}
	}

	if time.Since(a.began) >= steadyStream {
		a.ResetBackoff()
	}
	inOrder := opened && (Expired(err) || errors.Is(err, io.EOF))
	delay := a.retry.Next()
	switch {
	case inOrder && a.retry.Failures == 1:
		return 0
	case apierrors.IsServiceUnavailable(err) && (opened || a.inProcess):
		return min(delay, UnavailableDelay)
	}
	return delay
}

// ResetBackoff makes the next pause short.
func (a *Attempts) ResetBackoff() { a.retry.Failures = 0 }

// Failures returns how many attempts in a row have been short.
func (a *Attempts) Failures() int { return a.retry.Failures }

// Wait pauses until the delay has passed, ctx is canceled, or an outage has ended.
func (a *Attempts) Wait(ctx context.Context, delay time.Duration) {
	if delay == 0 {
		return
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	case <-a.reconnected:
		a.retry.Failures = min(a.retry.Failures, failuresAfterReconnect)
	}
}

// Expired reports whether the server lacks the history that a watch needs.
func Expired(err error) bool { return apierrors.IsResourceExpired(err) || apierrors.IsGone(err) }

// transient reports whether the end of a stream is known to be unrelated to its events.
func transient(err error) bool {
	disconnected := errors.Is(err, io.EOF) || errors.As(err, new(net.Error))
	return disconnected || apierrors.IsServiceUnavailable(err) || apierrors.IsTooManyRequests(err)
}
