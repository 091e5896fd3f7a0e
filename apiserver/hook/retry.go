package hook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const maxRetries = 10 // as in client-go

// busyError is the error of a response that asks for another attempt after a delay.
type busyError struct {
	error
	delay time.Duration
}

// withRetryAfter wraps the error of a response in a busyError if its status is 429 or 5xx and its Retry-After is a number of seconds.
func withRetryAfter(err error, resp *http.Response) error {
	seconds, invalid := strconv.ParseInt(resp.Header.Get("Retry-After"), 10, 32)
	if invalid != nil || (resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode < http.StatusInternalServerError) {
		return err
	}
	return &busyError{err, time.Duration(seconds) * time.Second}
}

// retryBusy repeats attempt while it returns a busyError, up to maxRetries times and until ctx is done.
func retryBusy(ctx context.Context, attempt func() ([]byte, error)) ([]byte, error) {
	for retries := 0; ; retries++ {
		data, err := attempt()
		var busy *busyError
		if !errors.As(err, &busy) {
			return data, err
		}
		if retries == maxRetries {
			return nil, busy.error
		}
		if !rungroup.Sleep(ctx, busy.delay) {
			return nil, fmt.Errorf("%w while waiting to retry: %w", ctx.Err(), busy.error)
		}
	}
}
