package controller

import (
	"cmp"
	"errors"
)

// InProgress lets Definition.Cleanup, or the function that is passed to [Finalize], wait without failing. The finalizer stays, and the
// controller acts as if the reconcile had returned the result and no error: it calls the function again when one of its sources reports a
// change, or after RequeueAfter. The error may be wrapped, but joined with another it counts as a failure.
func InProgress(result Result) error {
	result.Message = cmp.Or(result.Message, "its cleanup is in progress")
	return &inProgressError{result}
}

type inProgressError struct{ result Result }

func (e *inProgressError) Error() string { return e.result.Message }

// resolveInProgress replaces an error of InProgress by its result.
func resolveInProgress(result Result, err error) (Result, error) {
	for cause := err; cause != nil; cause = errors.Unwrap(cause) {
		if waits, ok := cause.(*inProgressError); ok { //nolint:errorlint // errors.AsType would hide the other errors of a join
			return waits.result, nil
		}
	}
	return result, err
}
