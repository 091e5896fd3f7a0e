package store

import (
	"context"
	"encoding/binary"
	"sync"
	"time"
)

const maxRenewalBatch = 4096

// renewals groups a follower's renewals of leases: those that arrive during a call to the leader share the next one.
type renewals struct {
	mu      sync.Mutex
	waiting []*renewalBatch // only the last one may have capacity
	running bool
}

type renewalBatch struct {
	ids  []byte // 8 bytes for each lease
	ttls []byte // likewise; nil if the call has failed
	done chan struct{}
}

// renewAtLeader returns a lease's time to live, or 0 if the leader has not renewed it.
func (m *member) renewAtLeader(ctx context.Context, id int64) time.Duration {
	r := &m.renewals
	r.mu.Lock()
	if n := len(r.waiting); n == 0 || len(r.waiting[n-1].ids) == 8*maxRenewalBatch {
		r.waiting = append(r.waiting, &renewalBatch{done: make(chan struct{})})
	}
	batch := r.waiting[len(r.waiting)-1]
	offset, start := len(batch.ids), !r.running
	batch.ids, r.running = binary.BigEndian.AppendUint64(batch.ids, uint64(id)), true
	r.mu.Unlock()
	if start && !m.spawn(m.sendRenewals) {
		return 0
	}
	select {
	case <-batch.done:
		if batch.ttls != nil {
			return time.Duration(binary.BigEndian.Uint64(batch.ttls[offset:]))
		}
	case <-ctx.Done():
	case <-m.background.Done():
	}
	return 0
}

func (m *member) sendRenewals() {
	for batch := m.renewals.next(); batch != nil; batch = m.renewals.next() {
		if response, ok := m.askLeader(callLeaseRenew, batch.ids, nil); ok {
			batch.ttls = response
		}
		close(batch.done)
	}
}

// next takes the oldest batch. If it returns nil, the next renewal starts another sender.
func (r *renewals) next() *renewalBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running = len(r.waiting) > 0; !r.running {
		return nil
	}
	batch := r.waiting[0]
	r.waiting = r.waiting[1:]
	return batch
}
