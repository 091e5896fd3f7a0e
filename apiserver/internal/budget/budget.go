package budget

import (
	"context"
	"fmt"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// Patience is how long a request waits for memory before it gets status 429.
	Patience = 15 * time.Second

	// minBytes leaves room for the largest body in a user's share.
	minBytes = 32 << 20

	// Requests up to these sizes are small.
	smallBody, smallWork = 64 << 10, 1 << 20
)

// Budget is the memory for the requests of one server. It is safe for concurrent use.
type Budget struct {
	mu           sync.Mutex
	bodies, work pool
}

// New returns a budget of a number of bytes, and of at least 32 MiB.
func New(bytes int64) *Budget {
	half := max(bytes, minBytes) / 2
	return &Budget{
		bodies: pool{size: half, small: smallBody, accounts: map[User]*account{}},
		work:   pool{size: half, small: smallWork, accounts: map[User]*account{}, lends: true},
	}
}

// User identifies the share that a request counts against.
type User struct {
	Name       string
	Privileged bool
}

// Hold is the memory of one request. It is safe for concurrent use. A nil Hold grants everything.
type Hold struct {
	budget *Budget

	// These are guarded by budget.mu.
	body, work claim
	charged    int64 // the total passed to Charge
	limit      int64 // of charged; 0 means none
}

// Open returns a hold that has no memory yet.
func (b *Budget) Open(u User) *Hold {
	return &Hold{budget: b, body: claim{pool: &b.bodies, user: u}, work: claim{pool: &b.work, user: u}}
}

// Receive waits until n more bytes of the body may be read. It must not be called after Charge.
func (h *Hold) Receive(ctx context.Context, n int64, patience time.Duration) error {
	if h == nil {
		return nil
	}
	h.budget.mu.Lock()
	w := h.body.request(n)
	h.budget.mu.Unlock()
	return h.wait(ctx, w, patience)
}

// Charge waits until n more bytes may be used to process the request. Its errors are a Status or the context's.
func (h *Hold) Charge(ctx context.Context, n int64) error {
	if h == nil || n <= 0 {
		return nil
	}
	h.budget.mu.Lock()
	if h.charged += n; h.limit > 0 && h.charged > h.limit {
		h.budget.mu.Unlock()
		return apierrors.NewRequestEntityTooLargeError("together, the objects of the request take too much memory: send fewer at once")
	}
	w := h.work.request(n)
	h.budget.mu.Unlock()
	return h.wait(ctx, w, Patience)
}

// While charges n bytes for as long as f runs. A request that holds other memory for processing keeps them until it ends.
func (h *Hold) While(ctx context.Context, n int64, f func()) error {
	if h != nil {
		h.budget.mu.Lock()
		idle := h.charged == 0
		h.budget.mu.Unlock()
		if idle { // Otherwise a second hold could wait for the first.
			h = h.budget.Open(h.work.user)
			defer h.Close()
		}
	}
	if err := h.Charge(ctx, n); err != nil {
		return err
	}
	f()
	return nil
}

// Limit makes Charge fail once it has been asked for more than n further bytes. It is for a request with many objects.
func (h *Hold) Limit(n int64) {
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.limit = h.charged + n
}

// wait returns when w is granted. A nil w is already granted.
func (h *Hold) wait(ctx context.Context, w *waiter, patience time.Duration) error {
	if w == nil {
		return nil
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-w.done:
	case <-timer.C:
	case <-ctx.Done():
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	if w.granted {
		return nil
	}
	w.claim.pool.withdraw(w)
	if err := ctx.Err(); err != nil {
		return err
	}
	return apierrors.NewTooManyRequests(fmt.Sprintf(
		"the memory for requests (%d MiB, of which a user gets a quarter) is in use: try again later", 2*w.claim.pool.size>>20), 1)
}

// Large reports whether the request is not a small one, and whether it is the one that overdraws the budget.
func (h *Hold) Large() (large, overdrawn bool) {
	if h == nil {
		return false, false
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	overdrawn = h.budget.work.borrower == &h.work
	return overdrawn || h.body.held > smallBody || h.work.held > smallWork, overdrawn
}

// Close releases all of the hold's memory. Later charges are granted without being counted.
func (h *Hold) Close() {
	if h == nil {
		return
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.limit = 0
	h.work.close()
	h.body.close()
}

type holdKey struct{}

// With returns a context that carries a hold to the code that processes its request.
func With(ctx context.Context, h *Hold) context.Context { return context.WithValue(ctx, holdKey{}, h) }

// From returns the hold of a request, which is nil for a call from within the process.
func From(ctx context.Context) *Hold {
	h, _ := ctx.Value(holdKey{}).(*Hold)
	return h
}
