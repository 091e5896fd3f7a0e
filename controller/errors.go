package controller

import (
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/workloop"
)

var (
	// ErrClosed is returned by [Queue.Get] after Close.
	ErrClosed = workloop.ErrClosed

	// ErrLeadershipLost is returned by [Manager.Run] when another process took the lease, or it could not be renewed
	// in time. The controllers have ended by then.
	ErrLeadershipLost = errors.New("leadership lost")

	// ErrAlreadyRun is returned by a second call of Run: what ran once can't run again.
	ErrAlreadyRun = errors.New("already run: make a new one, Run is for one call")

	// ErrRunning is returned for a change that has to come before Run.
	ErrRunning = errors.New("already running: this has to be done before Run")
)

// Terminal marks an error that trying again can't cure, such as a spec that nobody can satisfy. The key is not retried
// until one of its sources reports a change. Terminal(nil) is nil.
func Terminal(err error) error { return workloop.Terminal(err) }

// IsTerminal reports whether err, or an error it wraps, came from [Terminal].
func IsTerminal(err error) bool { return workloop.IsTerminal(err) }

// Reported marks an error that the reconciler has made an event of: the framework makes none when it lasts. Reported(nil) is nil.
func Reported(err error) error {
	if err == nil {
		return nil
	}
	return &reportedError{err}
}

type reportedError struct{ err error }

func (e *reportedError) Error() string { return e.err.Error() }
func (e *reportedError) Unwrap() error { return e.err }

// refused reports whether the server answered that the request is wrong, so that asking again is in vain.
func refused(err error) bool {
	var status apierrors.APIStatus
	if !errors.As(err, &status) || apierrors.IsTooManyRequests(err) || apierrors.IsTimeout(err) {
		return false
	}
	code := status.Status().Code
	return code >= 400 && code < 500
}
