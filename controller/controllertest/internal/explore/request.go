package explore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// request is a request of the process to the API server, or a call to an external system.
type request struct {
	address    string // unique in its step, such as "create Pod default/web-*#2"
	occurrence int
	verb       client.Verb // empty for a call
	revision   int64       // of the store, just before
	changed    bool        // it has changed something, or may have
	write      *write      // what it has changed in the API, if anything
}

// Call runs a call to an external system. If the process makes it, it passes the gate and may meet faults.
func (r *Run) Call(name string, do func() error) error {
	id := goroutineID()
	r.mu.Lock()
	p, own := r.process, r.own[id]
	name = r.callName(name)
	r.mu.Unlock()
	if p == nil || own {
		return do()
	}
	return p.serve(r.ctx, name, nil, do)
}

// serve takes a request through the gate and applies its fault, if it has one. req is nil for an external call.
func (p *Process) serve(ctx context.Context, name string, req *client.Request, do func() error) error {
	p.throttle(name, 5)
	if err := p.await(ctx, name, waiter{}); err != nil {
		return err
	}
	r := p.run
	r.mu.Lock()
	q, f := r.arrive(name, req)
	overtaken := r.overtaken
	r.mu.Unlock()
	switch f.class {
	case crashBefore:
		return errCrashed
	case failure, outage:
		return apierrors.NewInternalError(errors.New("injected"))
	case conflict:
		if req != nil {
			r.touch(req)
		}
	case foreignLabel, foreignFinalizer:
		r.race(f, req)
	case delay:
		select {
		case <-time.After(holdTime):
		case <-p.dead:
		}
		if err := p.await(ctx, name, waiter{}); err != nil {
			return err
		}
	case overtake:
		select {
		case <-overtaken:
		case <-p.dead:
		}
		if err := p.await(ctx, name, waiter{reply: true}); err != nil {
			return err
		}
	}

	r.mu.Lock()
	changes, line := r.changes, len(r.timeline)
	r.mu.Unlock()
	err := do()
	r.mu.Lock()
	q.changed = r.changes > changes || (req == nil && len(r.externals) == 0 && q.occurrence <= 2*maxRepeats)
	if r.changes > changes && req != nil {
		q.write = r.latest
	}
	if err != nil && req != nil {
		r.noteRejected(q, name, req, err)
	}
	switch {
	case err != nil && (req == nil || req.Verb != client.Get):
		r.note(entry{text: fmt.Sprintf("%s: %v", name, err)})
	case req == nil:
		r.timeline = slices.Insert(r.timeline, line, entry{at: time.Now(), text: name, call: q})
	case !q.changed:
		r.noteUnchanged(name, req)
	}
	r.unchecked = r.unchecked || req == nil
	r.after(f)
	r.mu.Unlock()
	if r.ungated {
		r.checkInvariants()
	}
	if q.changed || req == nil {
		if err := p.await(ctx, name, waiter{reply: true}); err != nil {
			return err
		}
		r.mu.Lock()
		q.changed = q.changed || (req == nil && r.changes > changes) // the driver has read the external state by now
		r.mu.Unlock()
	}
	if f.class == lostReply {
		return apierrors.NewTimeoutError("injected: the reply was lost", 0)
	}
	if crashed := p.alive(); crashed != nil {
		return crashed
	}
	return err
}

// arrive records a request and returns its fault. It applies the part of the fault that precedes the request. The caller holds mu.
func (r *Run) arrive(name string, req *client.Request) (*request, fault) {
	s, i := r.now()
	s.counts[name]++
	q := &request{address: fmt.Sprintf("%s#%d", name, s.counts[name]), occurrence: s.counts[name], revision: r.revision}
	if req != nil {
		q.verb = req.Verb
	}
	s.requests = append(s.requests, q)
	s.concurrent = s.concurrent || len(r.waiters) > 0
	r.working()
	r.count(name, maxRequests)
	for _, f := range r.plan.faults {
		if f.step != i || f.target != q.address || !f.atRequest() {
			continue
		}
		switch f.class {
		case crashAfter, crashLong, lostReply:
			return q, f
		case crashBefore:
			r.crash()
		case outage:
			r.outages[name] = time.Now().Add(outageTime)
		case overtake:
			r.overtaken, r.behind, r.skipped = make(chan struct{}), true, true
			rungroup.Notify(r.interrupt)
		}
		r.fire(f)
		return q, f
	}
	if time.Now().Before(r.outages[name]) {
		r.changedAt = time.Now()
		return q, fault{class: outage}
	}
	return q, fault{}
}

// after applies the part of a fault that follows its request. The caller holds mu.
func (r *Run) after(f fault) {
	switch f.class {
	case lostReply:
		r.fire(f)
	case crashAfter:
		r.fire(f)
		r.crash()
	case crashLong:
		r.fire(f)
		r.impose(fault{class: down, step: f.step, last: f.step + 1})
		time.AfterFunc(restartTime, func() { rungroup.Notify(r.interrupt) })
	}
}

// callName makes the name of a call the same in all runs, and fit for a replay line. The caller holds mu.
func (r *Run) callName(name string) string {
	words := strings.FieldsFunc(name, func(c rune) bool { return c <= ' ' || strings.ContainsRune(`';`, c) })
	for i, word := range words {
		if b := r.births[word]; b != nil {
			words[i] = "<uid>"
			continue
		}
		words[i] = r.alias("", word)
		for _, e := range r.externals {
			if words[i] == word && r.outside[id{kind: e.name, name: word}] != nil {
				words[i] = r.alias(e.name, word)
			}
		}
	}
	return "call " + strings.Join(words, " ")
}
