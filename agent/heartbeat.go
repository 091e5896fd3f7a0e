package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	retryDelay  = 2 * time.Second // the longest pause after a request that failed
	minPatience = 5 * time.Second // a heartbeat may take this long, or one interval, and longer in a large fleet
	stopTimeout = 2 * time.Second // how long an agent that stops tries to report that
)

// heartbeat is the state of the loop that renews the agent's session. It writes the Lease only when the agent's state has changed, the
// control plane asks for it, or the control plane offers no session.
type heartbeat struct {
	*Agent
	dialog     dialog.Client
	registered bool
	holder     string         // the instance as of the last heartbeat
	reported   agentapi.State // in the Lease
	written    time.Time      // when the Lease was last written
	renewed    int64          // see agentapi.Heartbeat
	interval   time.Duration  // a quarter of the timeout
	took       time.Duration  // the duration of the last heartbeat, even if it failed
	confirmed  *session       // as of the last heartbeat that fully succeeded
	spread     time.Duration  // the last agentapi.Acknowledgment.BackoffSeconds

	writer      int64  // this process's agentapi.Writer.Number; 0 until it has written the Lease
	overwritten bool   // a later process has written the Lease, and so the object's status
	awaited     *latch // taken from link.leaseWanted; set by the next write of the Lease
}

func (a *Agent) newHeartbeat() *heartbeat {
	h := &heartbeat{Agent: a, interval: retryDelay}
	h.dialog.OnSignal, h.dialog.OnNotice = a.access.tunnels.Signal, a.access.tunnels.Notify
	h.dialog.Post = func(ctx context.Context, input *dialog.Input) (io.ReadCloser, error) {
		response, err := a.Client().Do(ctx, &client.Request{
			Verb: client.Create, Kind: a.cfg.Kind, Name: a.id.Name, Subresource: agentapi.HeartbeatSubresource, Call: &kind.Call{Input: input},
		})
		if err != nil {
			return nil, err
		}
		return response.Body, nil
	}
	return h
}

func (h *heartbeat) run(ctx context.Context) error {
	defer h.dialog.Close()
	failures := rungroup.NewFailures(h.cfg.Logger)
	var err error
	for {
		next := time.Now()
		if err != nil || h.took >= watchPatience {
			for _, s := range h.supervisors {
				s.health.excuse(h.reported.Problem)
			}
		}
		failed := err != nil
		err = h.send(ctx)
		h.took = time.Since(next)
		if failed && err == nil {
			h.pacer.noteReconnect(h.spread)
		}
		switch err = h.explainRejection(ctx, err); {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, ErrRemoved):
			h.shutdown.escalate(leaving)
			return err
		case errors.Is(err, ErrCloned):
			h.markAsClone()
			return err
		case errors.Is(err, ErrRevoked):
			h.shutdown.escalate(shutOut)
			return err
		case !h.registered && (apierrors.IsInvalid(err) || apierrors.IsBadRequest(err)):
			return fmt.Errorf("register Config.Object: %w", err)
		case err != nil:
			next = time.Now().Add(h.identity.Stagger(min(h.interval, retryDelay)))
		default:
			next, h.confirmed = next.Add(h.interval), h.session.Load()
		}
		failures.Report("heartbeat", err)
		select {
		case <-ctx.Done():
			return nil
		case <-h.stateChanged:
		case <-h.dialog.Ended(): // until the next heartbeat, the control plane cannot ask for a tunnel
			select {
			case <-ctx.Done():
			case <-h.stateChanged:
			case <-time.After(min(time.Until(next), h.identity.Stagger(retryDelay))):
			}
		case <-time.After(time.Until(next)):
		}
	}
}

// timeout returns how long the next heartbeat may take before it is repeated, at the next member if there is one. The base is one interval,
// and at least minPatience. Since repetitions add to an overload, the agent waits longer by half of its longest pause between connections,
// and by all of it if responses are already slow. With several members, that extra wait ends in time to try another.
func (h *heartbeat) timeout() time.Duration {
	base := max(h.interval, minPatience)
	if h.exclusive.Load() > 0 { // Exclusive units need the time to try another member
		return base
	}
	wait := h.identity.Backoff.Timeout(base, h.took)
	if s := h.session.Load(); s != nil && h.identity.CanFailOver() {
		wait = agentapi.WaitBeforeFailover(wait, time.Since(s.sent), s.timeout)
	}
	return max(base, wait)
}

func (h *heartbeat) send(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, h.timeout())
	defer cancel()
	if err := h.displacement.err(); err != nil {
		return err
	}
	h.followIdentity()
	if h.awaited == nil {
		h.awaited = h.leaseWanted.Swap(nil)
	}
	first := h.renewed == 0
	if first {
		if err := h.renewLease(ctx); err != nil {
			h.access.noteHeartbeat(0, 0, err)
			return err
		}
	}
	ack, err := h.renewSession(ctx)
	timeout := time.Duration(ack.TimeoutSeconds) * time.Second
	h.access.noteHeartbeat(ack.Pulses, agentapi.Pace(timeout).Pulse(h.cfg.PingInterval), err)
	var leaseErr error
	state := h.state()
	changed := state.Reason != h.reported.Reason || state.Problem != h.reported.Problem
	// Retries must not add to an overload.
	fallBack := err != nil && (!unreachable(err) || (apierrors.IsInternalError(err) && time.Since(h.written) >= h.interval))
	leaseDue := !first && (changed || fallBack || ack.RenewLease || (err == nil && h.awaited != nil))
	if leaseDue {
		leaseErr = h.renewLease(ctx)
	}
	if err == nil || !unreachable(err) {
		h.updateIdentity(&ack)
	}
	switch {
	case err == nil:
		h.interval = timeout / 4
		if h.pacer.follow(timeout) {
			h.dialog.Close()
			rungroup.Notify(h.stateChanged)
		}
	case leaseErr == nil && unreachable(err):
		return err
	}
	return leaseErr
}

// updateIdentity passes on an acknowledgment's settings for polling and reconnecting. The acknowledgment is empty if the control plane
// offers no session.
func (h *heartbeat) updateIdentity(ack *agentapi.Acknowledgment) {
	timeout := time.Duration(ack.TimeoutSeconds) * time.Second
	h.identity.Announce(ack.CAs, ack.Servers)
	var urgent time.Duration
	if h.exclusive.Load() > 0 {
		urgent = timeout
	}
	h.spread = time.Duration(ack.BackoffSeconds) * time.Second
	h.identity.Backoff.Succeeded(h.spread, urgent)
}

func (h *heartbeat) renewSession(ctx context.Context) (ack agentapi.Acknowledgment, err error) {
	request := agentapi.Heartbeat{
		InUse: h.exclusive.Load() > 0, Renewed: h.renewed, Notices: true, Serving: h.access.reportServing(), Ping: h.cfg.PingInterval,
	}
	if s := h.session.Load(); s != nil {
		request.Session, request.Late = s.id, time.Since(s.sent) >= s.timeout/2
	}
	body, err := json.Marshal(request)
	if err != nil {
		return ack, err
	}
	next := &session{sent: time.Now()}
	next.suspended = suspended(next.sent)
	if body, err = h.dialog.Send(ctx, body); err != nil {
		return ack, err
	}
	if err := json.Unmarshal(body, &ack); err != nil || ack.TimeoutSeconds <= 0 {
		return ack, fmt.Errorf("the response to a heartbeat is %.100q, want a session and its timeout", body)
	}
	next.id, next.timeout = ack.Session, time.Duration(ack.TimeoutSeconds)*time.Second
	h.session.Store(next)
	h.data.acknowledged(ack)
	h.noteRestored(ack.Restored)
	h.noteTokenTerms(ack)
	h.checkEndpoints()
	return ack, nil
}

func (h *heartbeat) renewLease(ctx context.Context) error {
	ctx = undecodable.Allow(ctx, h.cfg.Kind) // the agent needs only the metadata of its own object
	lease, err := client.For(h.Client(), kind.Lease).Get(ctx, agentapi.LeaseNamespace, h.id.Lease())
	switch {
	case apierrors.IsNotFound(err):
		lease = &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: agentapi.LeaseNamespace, Name: h.id.Lease()}}
	case err != nil:
		return err
	case lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity != h.instance():
		return errReplaced
	}
	if err := h.checkWriter(lease); err != nil {
		return err
	}
	stored, err := h.checkObject(ctx)
	if err != nil {
		return err
	}
	now, state := metav1.NowMicro(), h.state()
	lease.Spec.RenewTime = &now
	agentapi.SetState(lease, state)
	delete(lease.Annotations, agentapi.AddressAnnotation)
	if h.address != "" {
		metav1.SetMetaDataAnnotation(&lease.ObjectMeta, agentapi.AddressAnnotation, h.address)
	}
	if h.machine != "" {
		metav1.SetMetaDataAnnotation(&lease.ObjectMeta, agentapi.MachineAnnotation, h.machine)
	}
	writer := agentapi.SetWriter(lease, h.writer)
	if lease, err = h.writeLease(ctx, lease, stored); err != nil {
		return err
	}
	if !h.registered {
		h.warnOfIgnoredLabels(stored)
	}
	if h.overwritten {
		h.reportClone(stored)
	}
	if h.awaited != nil {
		h.awaited.set()
	}
	h.announced.set()
	h.registered, h.writer, h.awaited = true, writer, nil
	h.renewed, h.written, h.reported = now.UnixMicro(), now.Time, state
	if state.Reason == agentapi.Leaving {
		h.drainReported.set()
	}
	if seconds := lease.Spec.LeaseDurationSeconds; seconds != nil {
		h.interval = time.Duration(*seconds) * time.Second / 4
	}
	return nil
}

func (h *heartbeat) state() agentapi.State {
	state := h.drainingState()
	state.Features, state.Release = agentapi.Features(), releaseName()
	for _, s := range h.supervisors {
		state.Runs = append(state.Runs, s.kind.String())
		if s.prepare != nil {
			state.Features = append(state.Features, agentapi.PrepareFeature(s.kind.String()))
		}
	}
	return state
}

// reportStop marks the agent as not ready immediately, so that it gets no new units. Unless it leaves, its current units stay for the
// timeout.
func (h *heartbeat) reportStop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	current := h.state()
	state := agentapi.State{Runs: current.Runs, Features: current.Features, Stopped: true, Left: h.shutdown.is(leaving)}
	_, err := client.For(h.Client(), kind.Lease).Mutate(ctx, agentapi.LeaseNamespace, h.id.Lease(), func(l *coordinationv1.Lease) error {
		if h.writer != 0 && inUse(l) && agentapi.WriterOf(l).Outranks(h.writer) {
			return ErrCloned // the other copy has not stopped
		}
		if state.Left && l.Spec.RenewTime == nil {
			l.Spec.RenewTime = new(metav1.NowMicro())
		}
		agentapi.SetState(l, state)
		return nil
	})
	return client.IgnoreNotFound(err)
}

// unreachable reports whether a request failed without a decision of the control plane.
func unreachable(err error) bool {
	if undecodable.Failed(err) {
		return false
	}
	var status apierrors.APIStatus
	return !errors.As(err, &status) || status.Status().Code >= 500 || apierrors.IsTooManyRequests(err) || apierrors.IsConflict(err)
}
