package store

import (
	"context"

	"github.com/hashicorp/raft"
)

// SaveSnapshot has Raft replace its log by a snapshot now, instead of when it next looks whether it should. It
// reports the newest one.
func (s *Store) SaveSnapshot() (index uint64, err error) {
	d := s.durable()
	if err := d.raft.Snapshot().Error(); err != nil {
		return 0, err
	}
	list, err := d.snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	return list[0].Index, nil
}

// LeadsAlone reports whether the member serves reads without asking others.
func (s *Store) LeadsAlone() bool { return s.engine.(*member).leadsAlone() }

// Trailing is what Compacting keeps of the log: more than one message of Raft's has (64), which is what a follower may
// have of which the leader does not know. Below a snapshot Raft accepts nothing that its log does not have.
const Trailing = 70

// Compacting has Raft replace its log by a snapshot, and keep little for others that are behind.
func (s *Store) Compacting() error {
	m := s.engine.(*member)
	reload := raft.ReloadableConfig{TrailingLogs: Trailing, SnapshotInterval: snapshotInterval, SnapshotThreshold: 8192, HeartbeatTimeout: raft.DefaultConfig().HeartbeatTimeout, ElectionTimeout: raft.DefaultConfig().ElectionTimeout}
	if err := m.raft.ReloadConfig(reload); err != nil {
		return err
	}
	return m.raft.Snapshot().Error()
}

// CommittedGaps returns how many committed entries the member does not know the term of.
func (s *Store) CommittedGaps() uint64 {
	l := s.engine.(*member).committed()
	gaps := l.end().last
	for _, known := range l {
		gaps -= known.last - known.first + 1
	}
	return gaps
}

// Described returns the names of the members whose attributes the state has.
func (s *Store) Described() (names []string) {
	for _, a := range s.current.Load().members {
		names = append(names, a.name)
	}
	return names
}

// WithFreeBytes returns cfg with a disk that says to have so much free.
func WithFreeBytes(cfg Config, free func() int64) Config {
	cfg.free = func(string) (int64, error) { return free(), nil }
	return cfg
}

// Hear gives Raft a message as if it had come from another member, and returns its answer. A heartbeat goes the way of
// heartbeats.
func (s *Store) Hear(ctx context.Context, message any, heartbeat bool) (any, error) {
	t := s.engine.(*member).transport
	if !heartbeat {
		return t.Deliver(ctx, message)
	}
	answer := make(chan raft.RPCResponse, 1)
	t.Heartbeat(raft.RPC{Command: message, RespChan: answer})
	select {
	case a := <-answer:
		return a.Response, a.Error
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ReadIndex is what the leader does for a read of a member that says which term it knows.
func ReadIndex(ctx context.Context, s *Store, asker string, term uint64) error {
	_, err := s.engine.(*member).readIndex(ctx, raft.ServerID(asker), term)
	return err
}

// LeadLikeEarlierRelease makes the members take the current term for one of a leader of 3444bd18, and has that leader renew a lease.
func (s *Store) LeadLikeEarlierRelease(lease int64) {
	s.leaseAges.mu.Lock()
	s.leaseAges.announced = false
	s.leaseAges.mu.Unlock()
	s.leaseKeeper.renew(lease)
}

// TrailingEntries returns how many entries Raft is set to keep behind a snapshot, once no snapshot is being taken on request.
func (s *Store) TrailingEntries() uint64 {
	d := s.durable()
	d.replacing <- struct{}{}
	defer func() { <-d.replacing }()
	return d.raft.ReloadableConfig().TrailingLogs
}

// LogEnd returns the index of the newest entry in Raft's log, whether or not it is committed.
func (s *Store) LogEnd() uint64 { return s.durable().raft.LastIndex() }

// AppendInVain has a leader append entries without waiting for them.
func (s *Store) AppendInVain(entries int) {
	for range entries {
		s.durable().raft.Apply(encodeCommand(&command{kind: commandForget}), 0)
	}
}

// ReplaceLog replaces all but the newest entry with a snapshot.
func (s *Store) ReplaceLog() error { return s.durable().replaceLog(1) }
