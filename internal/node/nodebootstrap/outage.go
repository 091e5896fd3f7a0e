package nodebootstrap

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/url"
	"regexp"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The limits of the delay between attempts to join. Each denied attempt leaves a CertificateSigningRequest behind.
const (
	minJoinDelay   = 250 * time.Millisecond
	maxOutageDelay = 10 * time.Second
	maxDenialDelay = time.Minute
)

// nameInUse matches the denial of an agent or node whose name is taken. Released control planes give no other sign of that.
var nameInUse = regexp.MustCompile(`belongs to a live agent|has a node \S+, which is ready`)

type retriesKey struct{}

// WithRetries returns a context with which Open also waits for a server that has never responded, and for a name that is in use. joined
// receives the URL of a control plane once it has accepted the machine's certificate, during Open or Run.
func WithRetries(ctx context.Context) (_ context.Context, joined <-chan string) {
	c := make(chan string, 1)
	return context.WithValue(ctx, retriesKey{}, c), c
}

// Retries reports whether a context is from WithRetries.
func Retries(ctx context.Context) bool { return ctx.Value(retriesKey{}) != nil }

// throughOutage repeats a step of the join while the control plane is unavailable. Without WithRetries, it fails if no server responds
// to the very first request: that is how a mistyped address looks.
func (id *Identity) throughOutage(ctx context.Context, step func(context.Context) error) error {
	began := time.Now()
	err := step(ctx)
	if errors.As(err, new(unreachableError)) && id.joined == nil {
		return err
	}
	for isOutage(err) || id.waitsOut(err) {
		if ctx.Err() == nil {
			id.cfg.Logger.Warn("cannot join yet; retrying", zap.Error(err))
		}
		if !rungroup.Sleep(ctx, id.retryDelay(began, err)) {
			return errors.Join(err, ctx.Err())
		}
		err = step(ctx)
	}
	return err
}

// AwaitSourceIP returns the SourceIP for the first configured server. With WithRetries, it waits until the machine has a route to it.
func (id *Identity) AwaitSourceIP(ctx context.Context) (ip string, err error) {
	err = id.throughOutage(ctx, func(ctx context.Context) (err error) {
		if ip, err = SourceIP(ctx, id.cfg.Servers[0]); err != nil {
			return unreachableError{err}
		}
		return nil
	})
	return ip, err
}

// waitsOut reports whether err means that the name is in use, and the caller of Open wants to wait until it is free.
func (id *Identity) waitsOut(err error) bool {
	return id.joined != nil && err != nil && nameInUse.MatchString(err.Error())
}

// retryDelay returns the delay after a failed attempt, which grows with the time since the first.
func (id *Identity) retryDelay(began time.Time, err error) time.Duration {
	limit := maxDenialDelay
	if isOutage(err) {
		limit = maxOutageDelay
	}
	return id.Stagger(min(minJoinDelay+time.Since(began)/2, limit))
}

// unreachableError means that no server responded to the request for the cluster's CA.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() error { return e.error }

// isOutage reports whether a request failed because of the network or the state of the server, and so may succeed later.
func isOutage(err error) bool {
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return false
	}
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok && apierrors.IsNotFound(status) {
		details := status.Status().Details // a restore discards the requests that are newer than its backup
		return details != nil && details.Kind == "certificatesigningrequests"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error" // a TLS alert, such as for a rejected certificate
	}
	return isUnavailable(err) || errors.As(err, new(*url.Error)) || errors.Is(err, io.ErrUnexpectedEOF)
}

// isUnavailable reports whether a server responded that it cannot serve now.
func isUnavailable(err error) bool {
	return apierrors.IsServiceUnavailable(err) || apierrors.IsTooManyRequests(err) ||
		apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err)
}
