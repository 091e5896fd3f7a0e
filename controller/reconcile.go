package controller

import (
	"context"
	"slices"
	"strings"
	"time"
)

// Reconciler makes the world agree with one object. It reads the present state, usually from informers, does what is
// missing, and returns; it is called again when something changed. The key's object may not exist (any more).
// logging.FromContext returns its logger.
type Reconciler interface {
	Reconcile(ctx context.Context, key Key) (Result, error)
}

// ReconcilerFunc is a Reconciler made of a function.
type ReconcilerFunc func(ctx context.Context, key Key) (Result, error)

// Reconcile calls f.
func (f ReconcilerFunc) Reconcile(ctx context.Context, key Key) (Result, error) { return f(ctx, key) }

// Result says when to look again although nothing changed, and why no more was done now. It is ignored if there is an
// error, and a controller logs the first RequeueAfter that it ignores.
type Result struct {
	RequeueAfter time.Duration // 0 means not before something changes

	// MinInterval is how long changes are collected before the next reconcile of this key: one that comes sooner waits until then. It is for keys
	// that stand for so much that a reconcile for each of many quick changes would cost too much, see [IntervalFor]. 0 means that none waits.
	MinInterval time.Duration

	// Message says in words what the object waits for, or why it is left as it is, such as "1 of 3 pods is not available". It is for
	// [Manager.Explain]. Empty means that nothing is left to do.
	Message string
}

// IntervalFor is a Result.MinInterval for a reconcile that looks at so many objects: a tenth of a millisecond for each, so that a burst of changes
// takes a small part of a processor. Up to ten there is none.
func IntervalFor(objects int) time.Duration {
	if objects <= 10 {
		return 0
	}
	return time.Duration(objects) * 100 * time.Microsecond
}

// Reason is what happened to bring a reconcile about.
type Reason string

// The reasons.
const (
	Added    Reason = "added"    // an object appeared, or was there at the start
	Updated  Reason = "updated"  // an object changed
	Deleted  Reason = "deleted"  // an object went
	Enqueued Reason = "enqueued" // Controller.Enqueue was called
	Requeued Reason = "requeued" // the time in Result.RequeueAfter is over
	Retried  Reason = "retried"  // the last reconcile failed
	Resynced Reason = "resynced" // the time in Config.Resync is over
)

// Cause is one reason for a reconcile with the object that it was about, which is the reconciled one itself or,
// through Owns and Watches, another. Kind is empty for the reasons Enqueued, Requeued, Retried and Resynced.
type Cause struct {
	Reason   Reason
	Kind     string
	Object   Key
	Revision string // the object's resource version, where one is known
}

// String is such as "Pod default/web updated".
func (c Cause) String() string {
	if c.Kind == "" {
		return string(c.Reason)
	}
	return c.Kind + " " + display(c.Object) + " " + string(c.Reason)
}

// Causes are why a reconcile ran, oldest first: the last few, when there were many.
type Causes []Cause

// String lists them with commas.
func (c Causes) String() string {
	var b strings.Builder
	for i, cause := range c {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(cause.String())
	}
	return b.String()
}

// maxCauses bounds what is kept for one key.
const maxCauses = 4

// mergeCauses keeps the latest causes. It changes neither argument, because keys and records share them.
func mergeCauses(old, next Causes) Causes {
	switch {
	case len(old) == 0:
		return next
	case len(next) == 0, len(next) == 1 && next[0] == old[len(old)-1]:
		return old
	}
	return slices.Concat(old[max(0, len(old)+len(next)-maxCauses):], next)
}

type causesKey struct{}

// Trigger tells, inside a reconcile, why it ran. It is for logs and people: decisions belong to the present state.
func Trigger(ctx context.Context) Causes {
	c, _ := ctx.Value(causesKey{}).(Causes)
	return slices.Clone(c)
}
