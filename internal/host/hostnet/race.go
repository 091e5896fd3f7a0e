package hostnet

import (
	"context"
	"net"
	"time"
)

// Attempt is one way to open a connection. Its context bounds only the opening.
type Attempt func(context.Context) (net.Conn, error)

// Race returns an Attempt that yields the first connection of one or more attempts, and closes the others. As in RFC 8305, each starts
// when an earlier one has failed, or headStart after the previous one. If all fail, the error is that of attempts[0].
func Race(headStart time.Duration, attempts ...Attempt) Attempt {
	return func(ctx context.Context) (net.Conn, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		decided := make(chan struct{})
		defer close(decided)
		connected, failed := make(chan net.Conn), make(chan struct{}, len(attempts))
		errs := make([]error, len(attempts))
		run := func(i int) {
			var conn net.Conn
			if conn, errs[i] = attempts[i](ctx); errs[i] != nil {
				failed <- struct{}{}
				return
			}
			select {
			case connected <- conn:
			case <-decided:
				_ = conn.Close()
			}
		}
		for started, failures := 0, 0; failures < len(attempts); {
			var next <-chan time.Time
			if started < len(attempts) {
				go run(started)
				started++
				next = time.After(headStart)
			}
			select {
			case conn := <-connected:
				return conn, nil
			case <-failed:
				failures++
			case <-next:
			}
		}
		return nil, errs[0]
	}
}

// After returns an Attempt that starts with a delay.
func After(delay time.Duration, attempt Attempt) Attempt {
	return func(ctx context.Context) (net.Conn, error) {
		select {
		case <-time.After(delay):
			return attempt(ctx)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
