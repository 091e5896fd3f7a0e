package reconcile

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// Func makes the actual state of one key match its desired state. It must be idempotent.
type Func[K comparable] func(ctx context.Context, req Request[K]) (Result, error)

// Request describes one reconcile.
type Request[K comparable] struct {
	Key    K
	Exists bool  // at least one source has reported the key; it may have been stored or deleted since
	Cause  Cause // the latest one; use it for logs, and base decisions on the current state
}

// Cause is the reason for a reconcile, as a word for logs and status pages:
//
//   - listed: a source had the key when it started.
//   - changed: a source added the key later, or reported a change.
//   - removed: a source no longer has the key.
//   - enqueued: Enqueue was called.
//   - requeued: Result.RequeueAfter has passed.
//   - retried: the last reconcile failed.
//   - resynced: Config.Resync has passed.
type Cause string

const (
	causeListed   Cause = "listed"
	causeChanged  Cause = "changed"
	causeRemoved  Cause = "removed"
	causeEnqueued Cause = "enqueued"
	causeRequeued Cause = "requeued"
	causeRetried  Cause = "retried"
	causeResynced Cause = "resynced"
)

// latest merges causes. A resync does not hide the change for which a key is already waiting.
func latest(old, next Cause) Cause {
	if next == "" || (next == causeResynced && old != "") {
		return old
	}
	return next
}

// Result is the result of a reconcile. It is ignored if there is an error, and a loop logs the first RequeueAfter that it ignores.
type Result struct {
	RequeueAfter time.Duration // reconciles the key again after this time, even without a change; 0 means never
	MinInterval  time.Duration // collects the changes of the key for this long before its next reconcile; 0 means no wait
	Message      string        // what the key is waiting for, as [Loop.Status] reports it
}

// Status is the state of one key.
type Status struct {
	Exists bool // at least one source has the key

	Began    time.Time     // the start of the last completed reconcile; zero if there was none
	Took     time.Duration // its duration
	Cause    Cause         // its cause
	Message  string        // its Result.Message
	Err      error         // its error
	Failures int           // the number of consecutive failures
	Next     time.Time     // the time of its retry or requeue; zero if there is none

	Queued  time.Time // when the key started waiting for a worker; zero if it is not waiting
	Running time.Time // the start of the reconcile in progress; zero if there is none
}

// Terminal marks an error that a retry cannot fix. From a reconcile, it leaves the key alone until its next change or resync.
// From a [Source] or a [LeadFunc], it makes [Loop.Run] fail. Terminal(nil) is nil.
func Terminal(err error) error { return workloop.Terminal(err) }
