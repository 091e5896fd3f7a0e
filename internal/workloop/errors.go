package workloop

import "errors"

// ErrClosed is returned by [Queue.Get] after Close.
var ErrClosed = errors.New("queue is closed")

// errTimeout distinguishes Config.Timeout from other deadlines.
var errTimeout = errors.New("the reconcile took longer than its Config.Timeout")

// Terminal marks an error that must not be retried. Terminal(nil) is nil.
func Terminal(err error) error {
	if err == nil {
		return nil
	}
	return &terminalError{err}
}

// IsTerminal reports whether err, or an error that it wraps, came from [Terminal].
func IsTerminal(err error) bool {
	_, ok := errors.AsType[*terminalError](err)
	return ok
}

type terminalError struct{ err error }

func (e *terminalError) Error() string { return e.err.Error() }
func (e *terminalError) Unwrap() error { return e.err }
