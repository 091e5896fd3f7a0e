package agents

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// keyPrefix begins this package's keys in the store.
const keyPrefix = "/keelson/agents/"

// maxSessions limits the sessions of one agent. Each start opens one, which expires a timeout after that process has stopped.
const maxSessions = 64

// A session is a lease of the store, with one key whose value is the agent's instance. The store's leader therefore both acknowledges
// heartbeats and declares their end, and only opening and expiry are writes. The session's ID includes the cluster's, so that none
// is renewed after a restore.
func (p *pool) sessionID(lease int64) string {
	return fmt.Sprintf("%016x-%016x", p.pools.store.Position().ClusterID, lease)
}

func (p *pool) sessionPrefix() string { return keyPrefix + "sessions/" + p.resource + "/" }

// sessionKey returns the key of a session. With an empty ID, it is the prefix of all that the agent has.
func (p *pool) sessionKey(agentName, id string) []byte {
	return []byte(p.sessionPrefix() + agentName + "/" + id)
}

// monitorKey exists while the controllers run on a member that knows sessions. An earlier release only watches Leases.
func (p *pool) monitorKey() []byte { return []byte(keyPrefix + "monitors/" + p.resource) }

// findSession returns a session whose key has a prefix, and that belongs to an instance unless that is empty. That there is none
// is confirmed by a consistent read.
func (p *pool) findSession(ctx context.Context, prefix []byte, instance string) (session store.KV, found bool, err error) {
	for _, local := range []bool{true, false} {
		all, err := p.pools.store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), Serializable: local})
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

func (p *pool) hasSession(ctx context.Context, prefix []byte, instance string) (bool, error) {
	_, found, err := p.findSession(ctx, prefix, instance)
	return found, err
}

// leaseOf returns the lease of an agent's session, or 0 if that has expired or is from before a restore.
func (p *pool) leaseOf(ctx context.Context, id agentapi.ID, session string) (int64, error) {
	if session == "" {
		return 0, nil
	}
	kv, found, err := p.findSession(ctx, p.sessionKey(id.Name, session), id.Instance)
	if !found || p.sessionID(kv.Lease) != session {
		return 0, err
	}
	return kv.Lease, nil
}

func (p *pool) openSession(ctx context.Context, id agentapi.ID) (store.Lease, error) {
	s := p.pools.store
	prefix := p.sessionKey(id.Name, "")
	open, err := s.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), CountOnly: true, Serializable: true})
	if err != nil {
		return store.Lease{}, err
	}
	if open.Count >= maxSessions {
		return store.Lease{}, apierrors.NewTooManyRequests(fmt.Sprintf("the agent has opened %d sessions within %s", open.Count, p.Timeout), 1)
	}
	lease, err := s.GrantFromReserve(ctx, p.Timeout)
	if err == nil {
		err = p.put(ctx, store.PutRequest{Key: p.sessionKey(id.Name, p.sessionID(lease.ID)), Value: []byte(id.Instance), Lease: lease.ID})
	}
	return lease, err
}

// put writes a small key that agents need even while the store is full.
func (p *pool) put(ctx context.Context, req store.PutRequest) error {
	_, err := p.pools.store.Txn(ctx, store.Txn{UseReserve: true, Then: []store.Op{{Put: &req}}})
	return err
}
