package agents

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

const (
	minSilence  = 10 * time.Second // a dialog may be silent for this long, or for one timeout
	versionsTTL = time.Second

	// retriesPerSecond is about how often all of a member's agents together should retry a member that cannot serve them.
	retriesPerSecond = 250

	// A member with this many agents holds heartbeats until the next multiple of the interval, so that they share a round trip to the
	// others.
	batchAgents   = 200
	batchInterval = 50 * time.Millisecond
)

// responder acknowledges the heartbeats in one agent's dialog.
type responder struct {
	*pool
	id       agentapi.ID
	ownLease string // the name of the agent's Lease

	// The Lease as it was last read, and its renewTime if it belonged to this agent and was live; otherwise 0.
	read    *coordinationv1.Lease
	renewed int64

	// The session that was last acknowledged, which is therefore the agent's own.
	session string
	lease   int64

	// The last exchange, encoded and decoded.
	message  string
	beat     agentapi.Heartbeat
	response []byte
	ack      agentapi.Acknowledgment

	standby standby
}

// standby is an agent's dialog as a tunnel.Standby.
type standby struct {
	*dialog.Server
	notices atomic.Bool
	pulses  atomic.Int64 // a time.Duration
}

func (s *standby) Wants() (notices bool, pulses time.Duration) {
	return s.notices.Load(), time.Duration(s.pulses.Load())
}

// serveHeartbeats begins the caller's dialog.
func (p *pool) serveHeartbeats(_ context.Context, call kind.Call) (io.ReadCloser, error) {
	id, _ := agentapi.Parse(call.User.Username, call.User.Groups)
	if name := call.Object.GetName(); id.Resource != p.resource || id.Name != name {
		return nil, apierrors.NewForbidden(p.Kind.GroupResource(), name, errors.New("only its own agent may send its heartbeats"))
	}
	r := &responder{pool: p, id: id, ownLease: id.Lease()}
	server := &dialog.Server{Respond: r.respond, Timeout: max(p.Timeout, minSilence)}
	r.standby.Server = server
	server.Opened = func() func() {
		p.dialogs.Add(1)
		remove := p.pools.tunnels.AddStandby(tunnelKey(id), &r.standby)
		return func() {
			remove()
			p.dialogs.Add(-1)
		}
	}
	return server, nil
}

// respond is like acknowledge, with messages in JSON. Most messages and responses are the same as the last.
func (r *responder) respond(ctx context.Context, message []byte) ([]byte, error) {
	if r.message == "" || r.message != string(message) {
		r.message, r.beat = string(message), agentapi.Heartbeat{}
		if err := json.Unmarshal(message, &r.beat); err != nil {
			return nil, apierrors.NewBadRequest("want a heartbeat in JSON: " + err.Error())
		}
	}
	ack, err := r.acknowledge(ctx, &r.beat)
	if err == nil && ack != r.ack {
		r.ack = ack
		r.response, err = json.Marshal(&r.ack)
	}
	return r.response, err
}

// acknowledge renews or opens the agent's session.
func (r *responder) acknowledge(ctx context.Context, beat *agentapi.Heartbeat) (agentapi.Acknowledgment, error) {
	if beat.Late {
		r.sessions.NoteLate(r.id.Name)
	}
	first := r.session == ""
	if first {
		r.delayKeepAlives(ctx)
	}
	if !first && r.pools.Store.Name() != "" && r.dialogs.Load() >= batchAgents {
		rungroup.Sleep(ctx, batchInterval-time.Duration(time.Now().Nanosecond())%batchInterval)
	}
	unchanged := r.leaseIsUnchanged(ctx, beat)
	if !first && !unchanged {
		// The agent may have been deleted or replaced. It repeats the heartbeat in a new dialog, for which the API server checks all that.
		return agentapi.Acknowledgment{}, errors.New("the dialog must be authorized again")
	}
	lease, err := r.renewSession(ctx, beat)
	if err != nil {
		return agentapi.Acknowledgment{}, err
	}
	if lease.ID != r.lease {
		r.session, r.lease = r.sessions.ID(lease.ID), lease.ID
	}
	pulsed, interval := 0, time.Duration(0)
	if beat.Notices && beat.Serving && r.pools.Store.Name() != "" { // without other members, the agent has no alternative
		pulsed, interval = r.pools.tunnels.Pulsed(), agentapi.Pace(lease.TTL).Pulse(beat.Ping)
	}
	r.standby.notices.Store(beat.Notices)
	r.standby.pulses.Store(int64(interval))
	v := r.pools.currentVersions(ctx)
	return agentapi.Acknowledgment{
		Session: r.session, TimeoutSeconds: int64(lease.TTL / time.Second), CAs: v.cas, Servers: v.servers, Reasons: true, Pulses: pulsed,
		BackoffSeconds: min(r.dialogs.Load()/retriesPerSecond, int64(r.Timeout/time.Second/2)),
		RenewLease:     r.session != beat.Session || !unchanged,
		RemoveData:     r.records.HasRemovals(r.id.Name), Restored: r.pools.RestoredCluster(), TokenKey: v.tokenKey,
	}, nil
}

func (r *responder) renewSession(ctx context.Context, beat *agentapi.Heartbeat) (_ store.Lease, err error) {
	current := r.lease
	if beat.Session != r.session {
		if current, err = r.sessions.LeaseOf(ctx, r.id, beat.Session); err != nil {
			return store.Lease{}, err
		}
	}
	if current != 0 {
		lease, err := r.pools.Store.KeepAlive(ctx, current)
		outdated := err == nil && lease.TTL != r.Timeout && !beat.InUse
		if !outdated && !errors.Is(err, store.ErrLeaseNotFound) {
			return lease, err
		}
	}
	return r.sessions.Open(ctx, r.id)
}

// leaseIsUnchanged reports whether the agent's Lease is as it last wrote it.
func (r *responder) leaseIsUnchanged(ctx context.Context, beat *agentapi.Heartbeat) bool {
	lease, err := r.pools.Leases().Get(ctx, agentapi.LeaseNamespace, r.ownLease, client.Cached())
	if err != nil {
		return false
	}
	if lease != r.read { // cached objects are immutable
		r.read, r.renewed = lease, 0
		if fleet.Live(lease) && fleet.Holder(lease) == r.id.Instance && !agentapi.Stopped(lease) {
			r.renewed = lease.Spec.RenewTime.UnixMicro()
		}
	}
	return r.renewed != 0 && r.renewed == beat.Renewed
}

// versions are those in every agentapi.Acknowledgment.
type versions struct {
	cas, servers string
	tokenKey     string
	read         time.Time
}

func (p *Pools) currentVersions(ctx context.Context) *versions {
	if v := p.versions.Load(); v != nil && time.Since(v.read) < versionsTTL {
		return v
	}
	v := &versions{cas: p.credentials.TrustDigest(), tokenKey: p.tokens.KeyVersion(ctx), read: time.Now()}
	switch e, err := client.For(p.Client, kind.Endpoints).Get(ctx, metav1.NamespaceDefault, "kubernetes", client.Cached()); {
	case err == nil:
		v.servers = e.ResourceVersion
	case apierrors.IsNotFound(err):
		v.servers = "0"
	}
	p.versions.Store(v)
	return v
}
