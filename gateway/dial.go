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
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// dial opens a connection for the attempt in ctx. The dial may outlive the attempt.
func (g *Gateway) dial(ctx context.Context, _, _ string) (_ net.Conn, err error) {
	a := attemptOf(ctx)
	wanted, _ := a.dialContext()
	ctx, cancel := context.WithDeadline(wanted, a.deadline)
	defer cancel()
	if a.inSet.search != nil {
		go func() {
			if a.inSet.overtaken(ctx) {
				cancel()
			}
		}()
	}
	if stageOf(g.status(a.unit)) == ready { // otherwise it waits for the unit, at no cost
		if !a.endpoint.dials.enter(ctx) {
			return nil, transient(errSlowDial, ctx.Err())
		}
		began := time.Now()
		defer func() { a.endpoint.dials.leave(began, err == nil, !a.over.Load()) }()
		if a.over.Load() {
			return nil, transient(errSlowDial, errors.New("another connection has served the request"))
		}
	}
	stream, err := g.open(ctx, a.unit, &a.target, a.endpoint.drain)
	if streamlimit.ScopeOf(err) == streamlimit.MemberMemory && g.reclaim(ctx) {
		stream, err = g.open(ctx, a.unit, &a.target, a.endpoint.drain)
	}
	if err != nil {
		return nil, err
	}
	if a.target.Set != "" && !stream.Guarded() { // the dial may have waited for the same moment as a claim
		defer stream.AfterGuarded(cancel)() // the read may have gone to a frozen member
		if err := g.checkUnclaimed(ctx, a.unit); err != nil && !stream.Guarded() {
			_ = stream.Close() // never fails
			return nil, err
		}
	}
	return newConn(stream, a.endpoint, a.http2), nil
}

// reclaim closes the idle connections, which count toward the member's limit but toward no tenant's share. It reports whether to dial
// again. It closes them at most twice per IdleTimeout, so that an overloaded gateway still reuses connections.
func (g *Gateway) reclaim(ctx context.Context) bool {
	last := g.reclaimedAt.Load()
	if due := last == nil || time.Since(*last) > g.cfg.IdleTimeout/2; due && g.reclaimedAt.CompareAndSwap(last, new(time.Now())) {
		g.closeIdleConnections()
	}
	closing := maxPause - time.Since(*g.reclaimedAt.Load())
	return closing > 0 && rungroup.Sleep(ctx, closing)
}

// open is like client.Typed.Dial, with the unit's UID as a precondition. Its errors are of type failure. draining may be nil.
func (g *Gateway) open(ctx context.Context, unit kind.Instance, t *Target, draining func()) (*duplex.Conn, error) {
	if err := g.backoffs.admit(unit.GetUID()); err != nil {
		return nil, err
	}
	query := url.Values{"port": {t.Port}, "uid": {string(unit.GetUID())}, agentapi.DialRepeatsParameter: {"true"}}
	if t.Set != "" {
		query.Set(agentapi.DialSetParameter, t.Set)
	}
	stage, began, timesWakeUp := stageOf(g.status(unit)), time.Now(), false
	if stage == asleep && g.metrics != nil {
		if _, taken := g.waking.LoadOrStore(unit.GetUID(), true); !taken { // a burst wakes the unit once
			defer g.waking.Delete(unit.GetUID())
			timesWakeUp = true
		}
	}
	dialer := duplex.Dialer{Draining: draining, DetectSilence: true}
	stream, err := dialer.Dial(ctx, unit.GetName(), func(ctx context.Context, input io.Reader) (io.ReadCloser, error) {
		response, err := g.client.Do(ctx, &client.Request{
			Verb: client.Create, Kind: g.kind, Namespace: unit.GetNamespace(), Name: unit.GetName(), Subresource: duplex.DialSubresource,
			Call: &kind.Call{Query: query, Input: input},
		})
		switch {
		case err != nil:
			return nil, err
		case response.Body == nil:
			return nil, apierrors.NewMethodNotSupported(g.kind.GroupResource(), fmt.Sprintf("dial with a %T", g.client))
		}
		return response.Body, nil
	})
	if err == nil {
		g.backoffs.record(unit.GetUID(), nil)
		if timesWakeUp {
			g.metrics.countWakeUp(t, began)
		}
		return stream, nil
	}
	switch {
	case ctx.Err() == nil:
		err = dialFailure(err, stage, t.Set != "")
		g.backoffs.record(unit.GetUID(), err)
		return nil, err
	case stage == ready:
		return nil, transient(errSlowDial, err)
	case unitstatus.Moving(g.status(unit)):
		return nil, transient(errMoving, err)
	}
	return nil, transient(temporary(http.StatusServiceUnavailable, fmt.Sprintf("the unit was not ready within %s", g.cfg.WaitTimeout)), err)
}

// dialFailure converts the error of a dial into the client's response, and classifies it as transient or final.
func dialFailure(err error, stage stage, ofSet bool) error {
	if cause, ok := apierrors.StatusCause(err, agentapi.DataUnavailableCause); ok {
		return final(dataError(cause.Message), err)
	}
	status, responded := errors.AsType[*apierrors.StatusError](err)
	switch {
	case apierrors.HasStatusCause(err, agentapi.DrainingCause):
		return transient(errDraining, err)
	case apierrors.HasStatusCause(err, agentapi.NoQuorumCause):
		return transient(errNoQuorum, err)
	case apierrors.ReasonForError(err) == duplex.ReasonRefused:
		return final(errRefused, err)
	case apierrors.IsTooManyRequests(err):
		return final(limitError(err), err)
	case apierrors.IsBadRequest(err):
		return final(errNoPort, err)
	case isDenied(err):
		return final(errMisconfigured, err)
	case ofSet && (apierrors.IsNotFound(err) || apierrors.IsConflict(err)): // the view is about to show why
		return transient(errUnreachable, err)
	case apierrors.IsNotFound(err):
		return final(errNoUnit, err)
	case apierrors.IsConflict(err): // the member has waited if the unit will be back
		return final(errUnreachable, err)
	case !responded || status.ErrStatus.Code != http.StatusBadGateway:
		return transient(errNoAPI, err)
	case stage == asleep:
		return transient(errNotWoken, err)
	}
	return transient(errNoMachine, err)
}

func isDenied(err error) bool {
	return apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) || apierrors.IsMethodNotSupported(err)
}

// checkUnclaimed reads a unit of a set again. This is needed for members and agents of release 2ca0ad0b, which do not guard connections.
func (g *Gateway) checkUnclaimed(ctx context.Context, unit kind.Instance) error {
	ctx = undecodable.AllowWithStatus(ctx, g.kind, g.status)
	now, err := g.units.Get(ctx, unit.GetNamespace(), unit.GetName(), client.Cached())
	switch {
	case isDenied(err):
		return final(errMisconfigured, err)
	case client.IgnoreNotFound(err) != nil:
		return transient(errNoAPI, err)
	case err != nil || now.GetUID() != unit.GetUID() || stageInSet(now, g.status(now)) != ready:
		return transient(errUnreachable, errors.New("the unit no longer serves its set"))
	}
	return nil
}
