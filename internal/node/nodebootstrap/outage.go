package nodebootstrap

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/url"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// throughOutage repeats a step of the join while the control plane is unavailable. It fails if no server responds to the very first
// request: that is how a mistyped address looks.
func (id *Identity) throughOutage(ctx context.Context, step func() error) error {
	err := step()
	if !isOutage(err) || errors.As(err, new(unreachableError)) {
		return err
	}
	rungroup.Retry(ctx, func() bool {
		id.cfg.Logger.Warn("the control plane is unavailable; retrying the join", zap.Error(err))
		err = step()
		return !isOutage(err)
	})
	if isOutage(err) && !errors.Is(err, ctx.Err()) {
		return errors.Join(err, ctx.Err())
	}
	return err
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
