package agents

import (
	"context"
	"fmt"
	"io"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// routeDial serves a dial, whose unit comes from this member's cache. The agent checks the UID and the fence, so only a failure needs the
// store.
func (d *declared) routeDial(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	if quorum := d.pools.quorum(); quorum.Err() == nil {
		attempt, cancel := context.WithCancel(ctx) // the API server cancels ctx with the stream
		detach := context.AfterFunc(quorum, cancel)
		stream, err := d.dialWithQuorum(attempt, call)
		if detach() {
			return stream, err
		}
		if err == nil { // it has begun to read the input, so only the client can repeat it
			_ = stream.Close()
			return nil, context.Cause(quorum)
		}
		call.Object = d.refreshed(ctx, call.Object)
	}
	return d.dialWithoutQuorum(ctx, call)
}

func (d *declared) dialWithQuorum(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	stream, err := d.serveDial(ctx, call)
	if !mayBeOutdated(err) {
		return stream, err
	}
	current, readErr := client.For(d.pools.Client, kind.Untyped(d.Units)).Get(ctx, call.Object.GetNamespace(), call.Object.GetName())
	switch {
	case apierrors.IsNotFound(readErr):
		return nil, readErr
	case readErr != nil || revisionOf(current) == revisionOf(call.Object):
		return nil, err
	}
	call.Object = current
	return d.serveDial(ctx, call)
}

// mayBeOutdated reports whether a dial may have failed only because the cache is behind.
func mayBeOutdated(err error) bool {
	refused := apierrors.HasStatusCause(err, agentapi.DrainingCause) || apierrors.HasStatusCause(err, agentapi.ClaimedCause)
	return !refused && (apierrors.IsConflict(err) || apierrors.IsBadRequest(err) || apierrors.IsServiceUnavailable(err))
}

// dialWithoutQuorum does not wait, and treats no failure as final: the unit may have changed.
func (d *declared) dialWithoutQuorum(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	if err := d.checkDial(&call); err != nil {
		return nil, d.pools.noQuorum("by its last state: " + err.Error())
	}
	if s := d.status(call.Object); s.Phase != agent.Running && !d.reachesStandIn(&call) {
		return nil, d.pools.noQuorum(fmt.Sprintf("cannot wake or start %s %s", d.Units.Name, call.Object.GetName()))
	}
	stream, err := d.dialRunning(ctx, call)
	triesAnother := call.Query.Get(agentapi.DialSetParameter) != "" && apierrors.IsConflict(err)
	if mayBeOutdated(err) && !triesAnother && !apierrors.HasStatusCause(err, agentapi.NoQuorumCause) {
		return nil, d.pools.noQuorum("the dial has failed: " + err.Error())
	}
	return stream, err
}

// whyNotStale returns why a gateway is not served after some time without a quorum, or "" if it is.
func (d *declared) whyNotStale(ctx context.Context, call *kind.Call, outage time.Duration) string {
	switch limit := d.pool.ServeWithoutQuorum; {
	case limit < 0:
		return "Agents.ServeWithoutQuorum is off"
	case limit > 0 && outage >= limit:
		return fmt.Sprintf("has served gateways for Agents.ServeWithoutQuorum (%s)", limit)
	case outage < d.Timeout || call.Query.Get(agentapi.DialSetParameter) != "":
		return ""
	}
	return d.whyMaybeMoved(d.refreshed(ctx, call.Object)) // a claim may have changed the policy since the dial
}

// whyMaybeMoved returns why a unit may be running at the same time as its replacement after Agents.Timeout without a quorum, or "" if it
// cannot.
func (d *declared) whyMaybeMoved(unit kind.Instance) string {
	if s := d.status(unit); s.Policy.OnLost == agent.Stay || s.Policy.OnLost == agent.Exclusive || pinned(s) {
		return ""
	}
	return fmt.Sprintf("%s %s may have been moved, since that has lasted for %s", d.Units.Name, unit.GetName(), d.Timeout)
}
