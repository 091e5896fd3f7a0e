package apiserver

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"

	"go.uber.org/zap"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/store"
)

// transact carries out writes in one transaction of the store. Each goes its own way through the pipeline, in a goroutine of
// its own, until it would write; when all have come that far, what they would write is written together. Where another
// writer was faster, those that it concerns start over, and the others wait for them.
func (s *Server) transact(ctx context.Context, user authn.User, reqs []*client.Request) ([]*client.Response, error) {
	for i, req := range reqs {
		switch req.Verb {
		case client.Create, client.Update, client.Patch, client.Delete:
		default:
			return nil, badRequest("request %d of the transaction is a %s, must be a create, update, patch or delete of one object", i, req.Verb)
		}
		if dryRun(req) != dryRun(reqs[0]) {
			return nil, badRequest("request %d of the transaction has another dryRun than the first: it must be that of all", i)
		}
	}
	if len(reqs) == 0 {
		return nil, nil
	}
	ctx, hold, err := s.chargeCaller(ctx, reqs...) // one hold, since the requests wait for each other
	if err != nil {
		return nil, err
	}
	defer hold.Close()
	j := &joint{server: s, dryRun: dryRun(reqs[0]), open: len(reqs), work: make(chan struct{}, atWork), sizes: make([]int, len(reqs)), failed: make(chan struct{})}
	ctxs := make([]context.Context, len(reqs))
	for i := range reqs {
		var cancel context.CancelFunc
		ctxs[i], cancel = context.WithCancel(ctx)
		defer cancel()
		j.cancels = append(j.cancels, cancel)
	}
	out := make([]*client.Response, len(reqs))
	var wg sync.WaitGroup
	for i, req := range reqs {
		ctx := ctxs[i]
		wg.Go(func() {
			j.work <- struct{}{}
			defer func() {
				<-j.work
				if v := recover(); v != nil {
					s.log.Error("panic in a transaction", zap.Int("request", i), zap.Any("panic", v), zap.ByteString("stack", debug.Stack()),
						logctx.Field(ctx))
					j.leave(ctx, i, apierrors.NewInternalError(fmt.Errorf("request %d of the transaction made the server panic: %v", i, v)))
				}
			}()
			if ctx.Err() != nil { // one before it was refused meanwhile
				j.leave(ctx, i, ctx.Err())
				return
			}
			resp, err := s.doWith(ctx, user, req, along{joint: j, place: i})
			if err != nil && !errors.Is(err, errOther) {
				name := req.Name
				if name == "" && req.Object != nil {
					name = req.Object.GetName()
				}
				err = fmt.Errorf("request %d of the transaction, %s %s %s: %w", i, req.Verb, req.Kind, name, err)
			}
			out[i] = resp
			j.leave(ctx, i, err)
		})
	}
	wg.Wait()
	if j.err != nil {
		return nil, j.err
	}
	return out, nil
}

func dryRun(req *client.Request) bool {
	if e, ok := req.Object.(*policyv1.Eviction); ok && e.DeleteOptions != nil && len(e.DeleteOptions.DryRun) > 0 {
		return true
	}
	return req.DryRun || len(req.Delete.DryRun) > 0
}

const (
	// atWork is how many requests of a transaction are carried out at a time, not counting those that wait for the others.
	atWork = 16
	// maxTransactionBytes bounds the objects of a transaction, which are all in memory, and in its answer: a patch of a few bytes can make, or
	// answer with, an object of maxObjectBytes. What is written has the store's own, lower limit.
	maxTransactionBytes = 32 << 20
)

// joint is where the writes of one transaction meet.
type joint struct {
	server  *Server
	dryRun  bool                 // everything is done but the writing
	cancels []context.CancelFunc // of the requests
	work    chan struct{}        // has a place for each request at work
	failed  chan struct{}        // closed when a request is refused

	mu    sync.Mutex
	open  int // requests that are on their way or wait here
	here  []*part
	err   error // why the transaction fails: the error of the first request, in order, that is refused
	place int   // of that request

	sizes []int // of the requests' objects, as stored
	bytes int   // their sum
}

// weigh notes how large the object of a request is, and refuses what is too much together.
func (j *joint) weigh(place, size int) error {
	if j == nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.bytes += size - j.sizes[place] // which was there if the request starts over
	j.sizes[place] = size
	if j.bytes > maxTransactionBytes {
		return apierrors.NewRequestEntityTooLargeError(fmt.Sprintf("the objects of the transaction have more than %d bytes together", maxTransactionBytes))
	}
	return nil
}

// part is what one request would write.
type part struct {
	place  int // of the request
	key    string
	old    *entry
	beside []beside
	fences []*entry // see call.fences
	txn    store.Txn
	done   chan struct{} // closed when the outcome is there

	revision int64
	err      error
}

// commit waits for the others and gives the outcome for this part.
func (j *joint) commit(ctx context.Context, p *part) (int64, error) {
	p.done = make(chan struct{})
	j.mu.Lock()
	j.here = append(j.here, p)
	all := j.complete()
	j.mu.Unlock()
	j.write(ctx, all)
	<-j.work // others may need the place to come here
	defer func() { j.work <- struct{}{} }()
	select {
	case <-p.done:
		return p.revision, p.err
	case <-j.failed:
		return 0, errOther
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// errOther ends a request that would have been written if another one had not been refused.
var errOther = errors.New("another request of the transaction was refused")

// leave is called when a request has ended. Without error it has written its part, or had nothing to write. After a refusal those before it go on, since
// one of them may be refused too, and the first in order is what the client hears of.
func (j *joint) leave(ctx context.Context, place int, err error) {
	j.mu.Lock()
	j.open--
	if err != nil && !errors.Is(err, errOther) && (j.err == nil || place < j.place) {
		if j.err == nil {
			close(j.failed)
		}
		j.err, j.place = err, place
		for _, cancel := range j.cancels[place+1:] {
			cancel()
		}
	}
	all := j.complete()
	j.mu.Unlock()
	j.write(ctx, all)
}

// complete takes the parts when all that are to come are here. The caller holds mu.
func (j *joint) complete() []*part {
	if j.err != nil || len(j.here) == 0 || len(j.here) < j.open {
		return nil
	}
	all := j.here
	j.here = nil
	slices.SortFunc(all, func(a, b *part) int { return a.place - b.place })
	return all
}

// write carries out the parts together and tells each its outcome.
func (j *joint) write(ctx context.Context, parts []*part) {
	if len(parts) == 0 {
		return
	}
	revision, err := j.together(ctx, parts)
	for _, p := range parts {
		if p.revision = revision; p.err == nil {
			p.err = err
		}
		close(p.done)
	}
}

// together answers the revision at which all parts were written. Else some parts have errors of their own, or all have the one that is
// answered.
func (j *joint) together(ctx context.Context, parts []*part) (int64, error) {
	if clash(parts) {
		return 0, nil
	}
	txn := store.Txn{UseReserve: true}
	for _, p := range parts {
		txn.UseReserve = txn.UseReserve && (p.txn.UseReserve || len(p.txn.Then) == 0)
		txn.Compares = append(txn.Compares, p.txn.Compares...)
		txn.Then = append(txn.Then, p.txn.Then...)
		txn.Else = append(txn.Else, p.txn.Else...)
	}
	if j.dryRun {
		txn.Then = nil
	}
	res, err := j.server.commit(ctx, txn)
	if err != nil || res.Succeeded {
		return res.Revision, err
	}
	known := false
	found := res.Responses
	for _, p := range parts {
		p.err = lost(p.old, p.beside, p.fences, found)
		found = found[len(p.txn.Else):]
		known = known || !errors.Is(p.err, errClaimed)
	}
	for _, p := range parts { // who has lost nothing by itself starts over with the others
		if errors.Is(p.err, errClaimed) && (known || !p.claims()) {
			p.err = errRaced
		}
	}
	return 0, nil
}

// claims reports whether the part depends on more than its object's version.
func (p *part) claims() bool {
	return len(p.txn.Compares)-len(p.fences) > 1
}

// clash finds parts that cannot be written together, and gives each part an error: one that an object is written twice ends the transaction,
// one that a part has picked a name which another takes too makes it pick again.
func clash(parts []*part) bool {
	objects, keys := make(map[string]bool, len(parts)), make(map[string]*part)
	found := !chain(parts)
	for _, p := range parts {
		if objects[p.key] {
			p.err, found = badRequest("the transaction writes this object twice"), true
		}
		objects[p.key] = true
		for _, op := range p.txn.Then {
			key := changedBy(op)
			if other := keys[key]; other != nil && other != p && p.err == nil {
				p.err, found = errClaimed, true
			}
			keys[key] = p
		}
	}
	for _, p := range parts {
		if found && p.err == nil {
			p.err = errRaced
		}
	}
	return found
}

// changedBy is the key that an operation of a part writes.
func changedBy(op store.Op) string {
	if op.Put != nil {
		return string(op.Put.Key)
	}
	return string(op.Delete.Key)
}
