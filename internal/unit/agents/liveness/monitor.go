package liveness

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

// Monitor is the controller of one pool's agents. Its keys are their names, whether or not their objects exist.
type Monitor struct {
	*Sessions
	env        fleet.Env
	units      Units
	queue      *controller.Controller
	heartbeats heartbeats
}

// Units is a Monitor's view of units. Declared units have a separate controller, and only need SessionExpired.
type Units interface {
	Unfinished(agentName string) []kind.Instance
	Unbind(ctx context.Context, agentName, why string) error
	SessionExpired(agentName string) // empty if it may be any agent's
}

// NewMonitor returns a monitor that runs once AddTo has added it.
func NewMonitor(s *Sessions, env fleet.Env, units Units) *Monitor {
	return &Monitor{Sessions: s, env: env, units: units, heartbeats: heartbeats{timeout: s.Timeout, seen: map[string]observation{}}}
}

// AddTo registers the monitor. The sources report the agents whose units have changed.
func (r *Monitor) AddTo(m *controller.Manager, sources ...controller.Source) (err error) {
	sources = append(sources, controller.For(kind.Untyped(r.Kind)))
	sources = append(sources, controller.From(r.env.Leases, func(l *coordinationv1.Lease) []controller.Key {
		if name, ok := agentapi.NameOfLease(l.Name, r.Resource); ok {
			return []controller.Key{{Name: name}}
		}
		return nil
	}))
	r.queue, err = controller.New(m, "agentlifecycle-"+r.Resource, r, controller.Config{Workers: 4, MaxDelay: r.Timeout / 4}, sources...)
	m.Add(r)
	return errors.Join(err, r.addDrains(m))
}

// Run follows a pool's sessions for its controllers, while this member leads.
func (r *Monitor) Run(ctx context.Context) error {
	failures := rungroup.NewFailures(r.env.Log)
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { failures.Supervise(ctx, "sessions of "+r.Resource, r.watchSessions) })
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

// watchSessions triggers a reconcile of an agent and its units when one of its sessions expires.
func (r *Monitor) watchSessions(ctx context.Context) error {
	prefix := []byte(r.sessionPrefix())
	w, err := r.Store.Watch(ctx, store.WatchRequest{Key: prefix, End: store.PrefixEnd(prefix), NoPut: true})
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }()
	for _, obj := range r.env.Agents.List() {
		r.queue.Enqueue(controller.KeyOf(obj))
	}
	r.units.SessionExpired("")
	for {
		batch, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, e := range batch.Events {
			name, _, _ := strings.Cut(string(e.KV.Key[len(prefix):]), "/")
			r.queue.Enqueue(controller.Key{Name: name})
			r.units.SessionExpired(name)
		}
	}
}

// announce keeps monitorKey alive by a lease, which it returns for the next call. If it fails, agents only write more.
func (r *Monitor) announce(ctx context.Context, lease int64) int64 {
	s := r.Store
	if kv, _, err := s.Get(ctx, r.monitorKey()); err != nil {
		return lease
	} else if lease != 0 && kv.Lease == lease {
		if _, err := s.KeepAlive(ctx, lease); !errors.Is(err, store.ErrLeaseNotFound) {
			return lease
		}
	}
	granted, err := s.GrantFromReserve(ctx, r.Timeout/2)
	if err == nil {
		_ = r.Put(ctx, store.PutRequest{Key: r.monitorKey(), Lease: granted.ID})
	}
	return granted.ID
}

// listen looks for one session that was renewed recently, which shows that agents can reach the control plane. It tries the key from
// its last call first, and returns the one that it found.
func (r *Monitor) listen(ctx context.Context, witness []byte) []byte {
	s, prefix := r.Store, []byte(r.sessionPrefix())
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
			if i == samples || (err != nil && !errors.Is(err, store.ErrLeaseNotFound)) {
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
