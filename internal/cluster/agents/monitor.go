package agents

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// Run follows a pool's sessions for its controllers, while this member leads.
func (r *lifecycle) Run(ctx context.Context) error {
	r.pool.running.Store(r)
	defer r.pool.running.Store(nil)
	failures := rungroup.NewFailures(r.log)
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { failures.Supervise(ctx, "sessions of "+r.resource, r.watchSessions) })
	if len(r.unitControllers) > 0 {
		loops.Go(func() { r.openEpoch(ctx) })
		loops.Go(func() { r.settleData(ctx) })
	}
	var lease, surge int64
	var witness []byte
	for {
		lease = r.announce(ctx, lease)
		witness = r.listen(ctx, witness)
		surge = r.noticeSurge(ctx, surge)
		if !rungroup.Sleep(ctx, r.Timeout/8) {
			return nil
		}
	}
}

// watchSessions has an agent and its units reconciled when one of its sessions expires.
func (r *lifecycle) watchSessions(ctx context.Context) error {
	prefix := []byte(r.sessionPrefix())
	w, err := r.pools.store.Watch(ctx, store.WatchRequest{Key: prefix, End: store.PrefixEnd(prefix), NoPut: true})
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }()
	for _, obj := range r.agents.List() {
		r.queue.Enqueue(controller.KeyOf(obj))
	}
	for _, c := range r.unitControllers {
		for _, unit := range c.units.List() {
			if c.status(unit).Session != "" {
				c.queue.Enqueue(controller.KeyOf(unit))
			}
		}
	}
	for {
		batch, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, e := range batch.Events {
			name, _, _ := strings.Cut(string(e.KV.Key[len(prefix):]), "/")
			r.queue.Enqueue(controller.Key{Name: name})
			for _, c := range r.unitControllers {
				for _, key := range c.keysOf(name) {
					c.queue.Enqueue(key)
				}
			}
		}
	}
}

// announce keeps monitorKey alive by a lease, which it returns for the next call. If it fails, agents only write more. The key expires
// early enough for agents to renew their Leases before a controller of an earlier release misses that.
func (r *lifecycle) announce(ctx context.Context, lease int64) int64 {
	s := r.pools.store
	if kv, _, err := s.Get(ctx, r.monitorKey()); err != nil {
		return lease
	} else if lease != 0 && kv.Lease == lease {
		if _, err := s.KeepAlive(ctx, lease); !errors.Is(err, store.ErrLeaseNotFound) {
			return lease
		}
	}
	granted, err := s.GrantFromReserve(ctx, r.Timeout/2)
	if err == nil {
		_ = r.put(ctx, store.PutRequest{Key: r.monitorKey(), Lease: granted.ID})
	}
	return granted.ID
}

// listen looks for one session that was renewed recently, which shows that agents can reach the control plane. It tries the key from
// its last call first, and returns the one that it found.
func (r *lifecycle) listen(ctx context.Context, witness []byte) []byte {
	s, prefix := r.pools.store, []byte(r.sessionPrefix())
	for _, keys := range []store.RangeRequest{{Key: witness}, {Key: prefix, End: store.PrefixEnd(prefix)}} {
		if len(keys.Key) == 0 {
			continue
		}
		keys.Serializable = true
		sessions, _ := s.Range(ctx, keys) // without a store, no agent is heard
		const samples = 64
		for i, at := range rand.Perm(len(sessions.KVs)) {
			kv := sessions.KVs[at]
			lease, err := s.TimeToLive(ctx, kv.Lease)
			if i == samples || err != nil && !errors.Is(err, store.ErrLeaseNotFound) {
				return nil
			}
			// An agent with Exclusive units may still have an earlier, longer timeout.
			if age := lease.TTL - lease.Remaining; err == nil && age <= lease.TTL/3 {
				r.heartbeats.hear(time.Now().Add(-min(age, r.Timeout/3)))
				return kv.Key
			}
		}
	}
	return nil
}
