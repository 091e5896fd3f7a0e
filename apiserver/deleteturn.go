package apiserver

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// errEarlierFailed stops a delete that follows a failed one. The client gets the earlier error.
var errEarlierFailed = errors.New("an earlier delete of the collection failed")

// deleteTurn orders one delete of a collection, so that admission sees what it would see with kube-apiserver's single worker.
//
// Deletes read and write concurrently, but pass admission one at a time and in list order, so a rejection spares all later objects.
// A delete that a plugin observes (admission.Request.AwaitEarlier) waits for the earlier writes, and keeps its turn until its own is done.
//
// A nil turn is that of a single delete. Only the goroutine of its delete calls a turn's methods.
type deleteTurn struct {
	*deleteProgress
	previous *deleteTurn
	passed   chan struct{} // closed when the next delete may enter admission
	done     chan struct{} // closed when this delete and all earlier ones have finished
	err      error         // the first error up to this delete; valid after done

	taken, released, observed bool
}

// deleteProgress is shared by the deletes of a collection.
type deleteProgress struct{ failed, anyObserved atomic.Bool }

// startOfCollection returns a finished turn that precedes the first delete.
func startOfCollection() *deleteTurn {
	closed := make(chan struct{})
	close(closed)
	return &deleteTurn{deleteProgress: &deleteProgress{}, passed: closed, done: closed}
}

func (t *deleteTurn) next() *deleteTurn {
	return &deleteTurn{deleteProgress: t.deleteProgress, previous: t, passed: make(chan struct{}), done: make(chan struct{})}
}

// run runs the delete of one object. An object that is already gone is not an error.
func (t *deleteTurn) run(ctx context.Context, c *call) {
	_, err := c.deleteInTurn(ctx, t)
	<-t.previous.passed // The delete may have ended before its turn.
	if apierrors.IsNotFound(err) {
		err = nil
	}
	if err != nil {
		t.failed.Store(true)
	}
	t.observed = false
	t.release()
	<-t.previous.done
	t.err = cmp.Or(t.previous.err, err)
	close(t.done)
}

// take waits until the delete may enter admission. stale reports that it may have waited for a webhook, so the object must be read again.
func (t *deleteTurn) take() (stale bool, err error) {
	if t == nil || t.taken {
		return false, nil
	}
	t.taken = true
	<-t.previous.passed
	if t.failed.Load() {
		return false, errEarlierFailed
	}
	return t.anyObserved.Load(), nil
}

func (t *deleteTurn) awaitEarlier() {
	t.observed = true
	t.anyObserved.Store(true)
	<-t.previous.done
}

// release lets the next delete enter admission, unless this one is observed.
func (t *deleteTurn) release() {
	if t != nil && !t.released && !t.observed {
		t.released = true
		close(t.passed)
	}
}
