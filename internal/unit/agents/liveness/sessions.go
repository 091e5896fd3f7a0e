package liveness

import (
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

// maxSessions limits the sessions of one agent. Each start opens one, which expires a timeout after that process has stopped.
const maxSessions = 64

// Sessions holds the sessions of one pool.
//
// A session is a lease of the store, with one key whose value is the agent's instance. The store's leader therefore both acknowledges
// heartbeats and declares their end, and only opening and expiry are writes. The session's ID includes the cluster's, so that none is
// renewed after a restore.
type Sessions struct {
	*fleet.Pool
	surge *surge
}

// NewSessions returns the sessions of a pool.
func NewSessions(p *fleet.Pool) *Sessions { return &Sessions{Pool: p, surge: newSurge(p.Timeout)} }

// ID returns the ID of the session that has a lease.
func (p *Sessions) ID(lease int64) string {
	return fmt.Sprintf("%016x-%016x", p.Store.Position().ClusterID, lease)
}

func (p *Sessions) sessionPrefix() string { return fleet.KeyPrefix + "sessions/" + p.Resource + "/" }

// sessionKey returns the key of a session. With an empty ID, it is the prefix of all of the agent's session keys.
func (p *Sessions) sessionKey(agentName, id string) []byte {
	return []byte(p.sessionPrefix() + agentName + "/" + id)
}

// monitorKey exists while the controllers follow sessions. Without it, a member of release 896201d6 has each agent write its Lease at each
// heartbeat, so it must be written until that release is no longer supported.
func (p *Sessions) monitorKey() []byte { return []byte(fleet.KeyPrefix + "monitors/" + p.Resource) }

// findSession returns a session whose key has a prefix, and that belongs to an instance unless the instance is empty. A consistent read
// confirms that there is none.
func (p *Sessions) findSession(ctx context.Context, prefix []byte, instance string) (session store.KV, found bool, err error) {
	for _, local := range []bool{true, false} {
		all, err := p.Store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), Serializable: local})
		if err != nil {
			return store.KV{}, false, err
		}
		for _, kv := range all.KVs {
			if instance == "" || string(kv.Value) == instance {
				return kv, true, nil
			}
		}
	}
	return store.KV{}, false, nil
}

// IsOpen reports whether an agent has a session. An empty ID or instance matches any.
func (p *Sessions) IsOpen(ctx context.Context, agentName, id, instance string) (bool, error) {
	_, found, err := p.findSession(ctx, p.sessionKey(agentName, id), instance)
	return found, err
}

// LeaseOf returns the lease of an agent's session, or 0 if that has expired or is from before a restore.
func (p *Sessions) LeaseOf(ctx context.Context, id agentapi.ID, session string) (int64, error) {
	if session == "" {
		return 0, nil
	}
	kv, found, err := p.findSession(ctx, p.sessionKey(id.Name, session), id.Instance)
	if !found || p.ID(kv.Lease) != session {
		return 0, err
	}
	return kv.Lease, nil
}

// Open begins a session.
func (p *Sessions) Open(ctx context.Context, id agentapi.ID) (store.Lease, error) {
	s := p.Store
	prefix := p.sessionKey(id.Name, "")
	open, err := s.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), CountOnly: true, Serializable: true})
	if err != nil {
		return store.Lease{}, err
	}
	if open.Count >= maxSessions {
		problem := fmt.Sprintf("the agent has opened %d sessions within %s", open.Count, p.Timeout)
		return store.Lease{}, apierrors.NewTooManyRequests(problem, 1)
	}
	lease, err := s.GrantFromReserve(ctx, p.Timeout)
	if err == nil {
		err = p.Put(ctx, store.PutRequest{Key: p.sessionKey(id.Name, p.ID(lease.ID)), Value: []byte(id.Instance), Lease: lease.ID})
	}
	return lease, err
}

// TimeoutOf returns how long an agent can be silent before it is lost. That exceeds the pool's timeout while the agent has a session from
// before the timeout was shortened, which a backup can bring back.
func (p *Sessions) TimeoutOf(ctx context.Context, name string) (time.Duration, error) {
	prefix := p.sessionKey(name, "")
	sessions, err := p.Store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
	if err != nil {
		return 0, err
	}

	timeout := p.Timeout
	for _, kv := range sessions.KVs {
		lease, err := p.Store.TimeToLive(ctx, kv.Lease)
		if err != nil && !errors.Is(err, store.ErrLeaseNotFound) {
			return 0, err
		}
		timeout = max(timeout, lease.TTL)
	}
	return timeout, nil
}

// UntilLate returns the time until an agent has missed a heartbeat, unless it sends one. One is due every quarter of the timeout.
func (p *Sessions) UntilLate(ctx context.Context, name string) (left time.Duration) {
	s, prefix := p.Store, p.sessionKey(name, "")
	// On failure, the agent counts as not heard.
	sessions, _ := s.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), Serializable: true})
	for _, kv := range sessions.KVs {
		if lease, err := s.TimeToLive(ctx, kv.Lease); err == nil {
			left = max(left, lease.TTL/3-(lease.TTL-lease.Remaining))
		}
	}
	return left
}
