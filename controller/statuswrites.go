package controller

import (
	"context"
	"fmt"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// statusWrites keeps a controller's own status writes from triggering it. A status with a counter, a time or the text of an error
// would otherwise cause an endless loop without backoff. An object has an entry from the start of a write until the informer has
// reported that write or the object's deletion.
type statusWrites struct {
	mu      sync.Mutex
	pending map[Key]*statusWrite
}

type statusWrite struct {
	active  bool  // a request is in progress, whose event can arrive before its response
	written int64 // the revision of the last successful write
	seen    int64 // the revision of the last event
}

// begin announces a write. Call end with its revision, or 0 if it has failed and the key will be retried. end reports whether
// the event of a later change has arrived meanwhile, which isNews may have held back.
func (s *statusWrites) begin(key Key) (end func(revision int64) (overtaken bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending == nil {
		s.pending = map[Key]*statusWrite{}
	}
	w := s.pending[key]
	if w == nil {
		w = &statusWrite{}
		s.pending[key] = w
	}
	w.active = true
	return func(revision int64) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.active = false
		if revision != 0 {
			w.written = revision
		}
		if w.seen >= w.written {
			delete(s.pending, key)
		}
		return w.seen > w.written
	}
}

// isNews is a Predicate that rejects changes of only the status, up to the controller's last write. It compares the objects too,
// because one event stands for several changes after the informer has listed again.
func (s *statusWrites) isNews(old, now kind.Instance) bool {
	if now == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.pending, KeyOf(old))
		return true
	}
	if !s.observe(now) || old == nil {
		return true
	}
	rest := withStatus(now, old)
	rest.SetResourceVersion(old.GetResourceVersion())
	rest.SetManagedFields(old.GetManagedFields())
	return !kind.Same(old, rest)
}

// observe records an event, and reports whether it may be that of the controller's last write or an earlier one.
func (s *statusWrites) observe(obj kind.Instance) bool {
	revision, err := client.ParseRevision(obj.GetResourceVersion())
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.pending[KeyOf(obj)]
	if w == nil || err != nil {
		return false
	}
	w.seen = revision
	if !w.active && revision >= w.written {
		delete(s.pending, KeyOf(obj))
	}
	return w.active || revision <= w.written
}

// maxStatusAttempts bounds the writes of one reconcile to an object whose spec or metadata keeps changing.
const maxStatusAttempts = 5

// replaceStatus writes the status of obj if the stored status is still that of read, and returns the new revision, or 0 if the object is
// gone. Changes to the rest of the object are not a conflict, since the status may record something that has already been done.
func replaceStatus(ctx context.Context, objects client.Typed[kind.Instance], read, obj kind.Instance,
	opts ...client.Option,
) (int64, error) {
	for attempt := 1; ; attempt++ {
		written, err := objects.UpdateStatus(ctx, obj, opts...)
		if err == nil {
			return client.ParseRevision(written.GetResourceVersion())
		}
		if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
			return 0, err
		}
		latest, getErr := objects.Get(ctx, read.GetNamespace(), read.GetName(), opts...)
		switch {
		case getErr != nil || latest.GetUID() != read.GetUID():
			return 0, client.IgnoreNotFound(getErr)
		case apierrors.IsNotFound(err):
			return 0, fmt.Errorf("the kind needs a status subresource: %w", err)
		case attempt == maxStatusAttempts || !kind.Same(read, withStatus(read, latest)):
			return 0, err
		}
		obj = withStatus(latest, obj)
	}
}

// withStatus returns a shallow copy of obj with the status of from.
func withStatus(obj, from kind.Instance) kind.Instance {
	obj = kind.Shallow(obj)
	kind.SetStatus(obj, from)
	return obj
}
