package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// A dial is repeated after a pause that doubles.
const (
	minDialPause = 50 * time.Millisecond
	maxDialPause = time.Second
)

// dial opens a connection for the attempt in ctx. Nothing has been sent yet, so it may try again, as during a failover.
func (g *Gateway) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	a := attemptOf(ctx)
	ctx, cancel := context.WithDeadline(a.wanted, a.deadline)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	if a.target.Set != "" && !g.status(a.unit).Available() {
		go g.watchOthers(ctx, a, giveUp)
	}
	for pause := minDialPause; ; pause = min(2*pause, maxDialPause) {
		conn, err := g.dialOnce(ctx, a.unit, a.target.Port)
		if err == nil && a.target.Set != "" && !g.stillUnclaimed(ctx, a.unit) {
			_ = conn.Close() // never fails
			return nil, errUnreachable
		}
		if err == nil {
			return conn, nil
		}
		response := dialResponse(err, a.target.Set != "")
		if response == nil && !rungroup.Sleep(ctx, pause) {
			response = temporary(http.StatusServiceUnavailable, fmt.Sprintf("the unit was not ready within %s", g.cfg.WaitTimeout))
		}
		if errors.Is(context.Cause(ctx), errOutranked) {
			response = errOutranked
		}
		if response != nil {
			return nil, &failure{response, err}
		}
	}
}

func (g *Gateway) dialOnce(ctx context.Context, unit kind.Instance, port string) (net.Conn, error) {
	return duplex.Dial(ctx, unit.GetName(), func(ctx context.Context, input io.Reader) (io.ReadCloser, error) {
		return g.openStream(ctx, unit, port, input)
	})
}

// openStream is the request of client.Typed.Dial, with the unit's UID as a precondition.
func (g *Gateway) openStream(ctx context.Context, unit kind.Instance, port string, input io.Reader) (io.ReadCloser, error) {
	response, err := g.client.Do(ctx, &client.Request{
		Verb: client.Create, Kind: g.kind, Namespace: unit.GetNamespace(), Name: unit.GetName(), Subresource: duplex.DialSubresource,
		Call: &kind.Call{Query: url.Values{"port": {port}, "uid": {string(unit.GetUID())}}, Input: input},
	})
	switch {
	case err != nil:
		return nil, err
	case response.Body == nil:
		return nil, apierrors.NewMethodNotSupported(g.kind.GroupResource(), fmt.Sprintf("dial with a %T", g.client))
	}
	return response.Body, nil
}

// dialResponse returns what a client is told about a failed dial, or nil if that is worth repeating. A set has other units to try.
func dialResponse(err error, ofSet bool) *Error {
	if cause, ok := apierrors.StatusCause(err, agentapi.DataUnavailableCause); ok {
		return dataError(cause.Message)
	}
	switch {
	case apierrors.ReasonForError(err) == duplex.ReasonRefused:
		return errRefused
	case apierrors.IsTooManyRequests(err):
		return errStreams
	case apierrors.IsNotFound(err):
		return errNoUnit
	case apierrors.IsBadRequest(err):
		return errNoPort
	case apierrors.IsForbidden(err), apierrors.IsUnauthorized(err), apierrors.IsMethodNotSupported(err):
		return errMisconfigured
	case apierrors.IsConflict(err), apierrors.IsServiceUnavailable(err) && ofSet:
		return errUnreachable
	}
	return nil
}
