package images

import (
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

var errVanished = &pullError{message: "it was removed right after the pull", transient: true}

// pullError is a failure of PullImage. It does not wrap the runtime's error, whose text may contain credentials.
type pullError struct {
	message     string
	transient   bool
	interrupted bool // the runtime may still store the image
	timedOut    bool
}

func newPullError(err error, auth *runtimeapi.AuthConfig, image string) *pullError {
	return &pullError{
		message:     "pull failed: " + redact(status.Convert(err).Message(), auth, image),
		transient:   isTransient(err),
		interrupted: isInterrupted(err),
	}
}

func (e *pullError) Error() string { return e.message }

// isInterrupted reports whether a call ended without a response from the runtime.
func isInterrupted(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		slices.Contains([]codes.Code{codes.Canceled, codes.DeadlineExceeded, codes.Unavailable}, status.Code(err))
}

// isWorthRepeating reports whether another attempt may succeed soon.
func isWorthRepeating(err error) bool {
	pull, ok := errors.AsType[*pullError](err)
	return isTransient(err) && (!ok || !pull.timedOut)
}

// isTransient reports whether the runtime or the registry was unreachable or overloaded.
func isTransient(err error) bool {
	if pull, ok := errors.AsType[*pullError](err); ok {
		return pull.transient
	}
	code := status.Code(err)
	if isInterrupted(err) || code == codes.ResourceExhausted || code == codes.Aborted {
		return true
	}
	if code != codes.Unknown {
		return false
	}
	// containerd and CRI-O report the errors of HTTP requests only as text. Each phrase has a space, so no image name contains one.
	message := strings.ToLower(err.Error())
	return slices.ContainsFunc([]string{
		"failed to do request", "dial tcp", "connection reset", "i/o timeout", "handshake timeout", "deadline exceeded", "context canceled",
		"unexpected eof", "stream error", "request timeout", "too many requests", "internal server error", "bad gateway",
		"service unavailable", "gateway timeout",
	}, func(phrase string) bool { return strings.Contains(message, phrase) })
}
