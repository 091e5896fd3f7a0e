package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/host/memlimit"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/store/internal/turns"
)

// engine carries commands to the state machine.
type engine interface {
	// submit hands in a command; the caller waits on what it returns. Of what cmd refers to, nothing is used after it.
	submit(cmd command) proposal
	// readable waits until the newest view has all that was acknowledged before the call.
	readable(ctx context.Context) error
	// local returns an error while not even serializable reads can be served.
	local() error
	// term is Raft's, which an expiry must carry; 0 if this member does not lead, and must not keep time.
	term() uint64
	// status adds what only the engine knows.
	status(*Status)
	close() error
}

// Store is a key-value store. Open makes one.
type Store struct {
	cfg         Config
	current     atomic.Pointer[view]
	log         atomic.Value // see logOf
	engine      engine
	leaseKeeper *leaseKeeper
	leaseAges   leaseAges
	metrics     *metrics
	space       *diskSpace
	limits      limits
	full        atomic.Pointer[shortage] // nil unless a write was rejected for the quota
	aged        atomic.Int64             // the newest revision that is older than Config.Retention
	restored    atomic.Int64             // the revision of the snapshot in Config.Restore
	observers   observers
	retries     turns.ByKey   // of Update
	grown       chan struct{} // wakes retention when the state has grown by burstStep
	published   chan struct{} // ends the pauses of retention
	founder     atomic.Bool   // Found has given it a name
	// delivered is what watchers were given last, without and with previous values.
	delivered [2]atomic.Pointer[delivered]
	close     func() error

	membershipChanged signal // the leader or the members may have changed

	stopped     chan struct{} // closed by markStopped
	markStopped func()
}

// Open starts a store. When it returns the store serves, with everything that was acknowledged before. ctx bounds the
// start only.
func Open(ctx context.Context, cfg Config) (*Store, error) {
	limits := newLimits(&cfg, memlimit.Bytes())
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, &Error{Op: "open", Err: err}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, limits: limits, space: newDiskSpace(&cfg), stopped: make(chan struct{})}
	s.leaseKeeper = newLeaseKeeper(&s.leaseAges)
	s.grown, s.published = make(chan struct{}, 1), make(chan struct{}, 1)
	s.markStopped = sync.OnceFunc(func() { close(s.stopped) })
	s.space.beforeOpen(s)
	if cfg.Metrics != nil {
		s.metrics = newMetrics()
	}
	if cfg.Name == "" && cfg.Dir == "" {
		s.engine, err = openMemory(s)
	} else {
		s.engine, err = openMember(ctx, s)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, &Error{Op: "open", Key: cfg.Dir, Err: err}
	}
	if err := s.register(); err != nil {
		return nil, &Error{Op: "open", Key: cfg.Dir, Err: errors.Join(err, s.engine.close())}
	}
	s.space.look(s)
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var loops sync.WaitGroup
	if !private.Of(&cfg).Passive {
		loops.Go(func() { s.leaseKeeper.run(background, s) })
		loops.Go(func() {
			(&retention{age: cfg.Retention, revisions: cfg.RetainRevisions, bytes: limits.history}).run(background, s)
		})
		loops.Go(func() { s.space.run(background, s) })
		loops.Go(func() { (&logBound{bytes: cfg.SnapshotBytes}).run(background, s) })
	}
	s.close = closeOnce(func() error {
		cancel()
		s.unregister()
		err := s.engine.close()
		s.markStopped()
		loops.Wait()
		logOf(s).Close(ErrClosed)
		return err
	})
	return s, nil
}

// Close stops the store and ends all watchers. What was acknowledged is on disk already.
func (s *Store) Close() error { return s.close() }

// closeOnce is like sync.OnceValue, but later callers wait on a channel. Closing takes time, and waiting for a mutex would
// stop the clock of a testing/synctest bubble.
func closeOnce(f func() error) func() error {
	var begun atomic.Bool
	var err error
	done := make(chan struct{})
	return func() error {
		if !begun.Swap(true) {
			err = f()
			close(done)
		}
		<-done
		return err
	}
}

// Range reads keys. It fails with ErrCompacted or ErrFutureRevision.
func (s *Store) Range(ctx context.Context, req RangeRequest) (RangeResult, error) {
	if err := req.validate(); err != nil {
		return RangeResult{}, &Error{Op: "range", Key: string(req.Key), Err: err}
	}
	v, err := s.view(ctx, "range", req.Serializable)
	if err != nil {
		return RangeResult{}, err
	}
	if err := v.readable(req.Revision); err != nil {
		err.Op, err.Key = "range", string(req.Key)
		return RangeResult{}, err
	}
	return v.rangeAt(&req), nil
}

// Get reads the newest version of one key. SerializableView serves reads that may be behind.
func (s *Store) Get(ctx context.Context, key []byte) (kv KV, found bool, err error) {
	if len(key) == 0 {
		return KV{}, false, &Error{Op: "get", Err: ErrEmptyKey}
	}
	v, err := s.read(ctx, "get")
	if err != nil {
		return KV{}, false, err
	}
	if current := v.current(key); current != nil {
		kv.load(current)
		return kv, true, nil
	}
	return KV{}, false, nil
}

// Txn runs a transaction. It fails with ErrDuplicateKey, ErrLeaseNotFound, ErrKeyNotFound, ErrCompacted, ErrTooLarge,
// ErrQuota, and then has changed nothing.
func (s *Store) Txn(ctx context.Context, txn Txn) (TxnResult, error) {
	res, err := s.txn(ctx, "txn", &txn)
	if err != nil {
		return TxnResult{}, err
	}
	return *res, nil
}

// Put sets a key.
func (s *Store) Put(ctx context.Context, req PutRequest) (PutResult, error) {
	const op = "put"
	if err := req.validate(); err != nil {
		return PutResult{}, &Error{Op: op, Err: err}
	}
	size := 32 + len(req.Key) + len(req.Value)
	if err := s.admit(op, size, true); err != nil {
		return PutResult{}, err
	}
	r, err := s.proposeWithin(ctx, op, command{kind: commandTxn, put: req}, size, false)
	if err != nil {
		return PutResult{}, err
	}
	if r.err != nil {
		return PutResult{}, r.failure(op)
	}
	return r.put, nil
}

// Delete deletes a key or a range of keys. Deleting what does not exist is no error and no new revision.
func (s *Store) Delete(ctx context.Context, req DeleteRequest) (DeleteResult, error) {
	res, err := s.txn(ctx, "delete", &Txn{Then: []Op{{Delete: &req}}})
	if err != nil {
		return DeleteResult{}, err
	}
	return *res.Responses[0].Delete, nil
}

func (s *Store) txn(ctx context.Context, op string, txn *Txn) (*TxnResult, error) {
	if err := txn.validate(s.cfg.MaxTxnOps); err != nil {
		return nil, &Error{Op: op, Err: err}
	}
	if txn.readOnly() {
		v, err := s.view(ctx, op, txn.serializable())
		if err != nil {
			return nil, err
		}
		return v.readTxn(ctx, op, txn)
	}
	if err := s.admit(op, txn.size(), false); err != nil {
		return nil, err
	}
	propose := s.propose
	if s.limited() && txn.puts() {
		propose = s.proposeBounded
	}
	r, err := propose(ctx, op, command{kind: commandTxn, txn: txn})
	if err != nil {
		return nil, err
	}
	if r.err != nil {
		return nil, r.failure(op)
	}
	return r.transaction(), nil
}

// transaction returns the result of a transaction that was not refused.
func (r *result) transaction() *TxnResult {
	if r.txn == nil {
		put := r.put
		return &TxnResult{Succeeded: true, Revision: r.revision, Responses: []OpResult{{Put: &put}}}
	}
	return r.txn
}

// admit refuses what is too large, and what adds something while a disk is nearly full.
func (s *Store) admit(op string, size int, puts bool) error {
	if size > s.cfg.MaxRequestBytes {
		return &Error{Op: op, Err: fmt.Errorf("%w: %d bytes, and %d are allowed", ErrTooLarge, size, s.cfg.MaxRequestBytes)}
	}
	if puts {
		return s.room(op)
	}
	return nil
}

// failure makes the error of a command that the state machine refused.
func (r *result) failure(op string) *Error {
	failed := &Error{Op: op, Key: r.key, Err: r.err}
	if errors.Is(r.err, ErrCompacted) || errors.Is(r.err, ErrFutureRevision) {
		failed.Revision = r.revision
	}
	return failed
}

// Compact forgets the history before revision: what is read at revision or later stays as it is. It fails with
// ErrCompacted if that has been done, with ErrFutureRevision if revision does not exist yet.
func (s *Store) Compact(ctx context.Context, revision int64) error {
	r, err := s.propose(ctx, "compact", command{kind: commandCompact, revision: revision})
	if err != nil {
		return err
	}
	if r.err != nil {
		return r.failure("compact")
	}
	return nil
}

// Revision returns the newest revision: at least that of every write that returned before the call.
func (s *Store) Revision(ctx context.Context) (int64, error) {
	v, err := s.read(ctx, "revision")
	if err != nil {
		return 0, err
	}
	return v.revision, nil
}

// Status is what a store tells about itself.
type Status struct {
	// ClusterID is chosen at random when a store is made or restored; it never changes afterwards.
	ClusterID uint64
	// Revision is the newest revision, CompactRevision the oldest that can be read.
	Revision, CompactRevision int64
	// RestoredRevision is the revision of the snapshot in Config.Restore, or 0 if the store was opened without one.
	RestoredRevision int64
	// Keys is the number of keys that exist, Bytes what all versions that are kept take up in memory.
	Keys, Bytes int64
	// Leases is the number of leases.
	Leases int
	// Applied is the number of commands the state machine has run, and Hash a rolling hash over them: members at the
	// same number have the same hash. The hash is 0 in memory.
	Applied, Hash uint64
	// Durable says that the store keeps files. FileBytes is the size of the Raft log's files then, of which FreeBytes
	// are unused. LogStore is the name of the log store that has them: "wal", "bolt", or what a LogNamer says; empty if it
	// says nothing, and in memory.
	Durable              bool
	FileBytes, FreeBytes int64
	LogStore             string
	// QuotaBytes is Config.QuotaBytes or its default, and 0 for no limit. DiskFree is what the disk that holds the files has free, -1 if
	// it is not known.
	QuotaBytes, DiskFree int64
	// Alarms are what the members are short of, by name; none if all is well.
	Alarms []Alarm
	// Leader says that this member leads. Term and Index are Raft's.
	Leader      bool
	Term, Index uint64
	// Name is this member's, LeaderName that of the one that leads as far as this one knows, empty if there is none.
	// Members are all members, as the leader has heard from them, and has told this one, within the last seconds. A
	// store that is no member of a cluster has itself there, without name and address.
	Name, LeaderName string
	// MemberID is MemberID of Name.
	MemberID uint64
	Members  []MemberStatus
	// Failure says why the store serves nothing any more, see Health.Stopped; nil while it does.
	Failure error
	// Version is the version of the formats that the cluster uses, SupportedVersion the newest that this release knows,
	// VersionBlockers what keeps the cluster from using that, a sentence each.
	Version, SupportedVersion int
	VersionBlockers           []string
	// Events is the number of events that can be watched from, EventBytes the size of those that are held ready.
	Events     int
	EventBytes int64
}

// Status describes the store as this member sees it.
func (s *Store) Status(ctx context.Context) (Status, error) {
	if err := ctx.Err(); err != nil {
		return Status{}, err
	}
	return s.status(), nil
}

func (s *Store) status() Status {
	v := s.current.Load()
	status := Status{
		ClusterID: v.cluster, Revision: v.revision, CompactRevision: v.compacted, Keys: v.keys, Bytes: v.bytes,
		Leases: v.leases.Len(), Applied: v.applied, Hash: v.hash, MemberID: MemberID(s.Name()), RestoredRevision: s.restored.Load(),
		QuotaBytes: s.limits.quota, DiskFree: s.space.left.Load(), Alarms: s.allAlarms(),
	}
	_, status.EventBytes = logOf(s).Len()
	status.Events = len(v.touched)
	s.engine.status(&status)
	if status.Name == "" {
		mine := s.attributes()
		status.Members = []MemberStatus{{
			ID: status.MemberID, Voter: true, Leader: status.Leader, Known: true, Applied: status.Applied,
			Version: int(mine.version), ClientURLs: slices.Clone(mine.urls),
		}}
	}
	status.Version, status.SupportedVersion = int(v.version), int(s.cfg.supported())
	status.VersionBlockers = s.blockers(v, status.Members)
	status.Failure = s.engine.local()
	return status
}

// snapshotPatience is how long Snapshot waits for a leader.
const snapshotPatience = 10 * time.Second

// Snapshot writes all of the store, as it is at the moment of the call, with a checksum and unencrypted. Config.Restore reads it.
//
// It fails with ErrNoLeader after ten seconds without a leader. A member alone does not know which entries of its log were acknowledged,
// and after a restart it has applied none of them. [Recover] keeps them all.
func (s *Store) Snapshot(ctx context.Context, w io.Writer) error {
	const op = "snapshot"
	var v *view
	for v == nil {
		waiting, cancel := context.WithTimeout(ctx, snapshotPatience)
		var err error
		v, err = s.read(waiting, op)
		cancel()
		timedOut := errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil
		switch {
		case timedOut && !s.HasLeader():
			const remedy = "wait for a quorum, or stop this member, copy its directory and recover from it"
			return &Error{Op: op, Err: fmt.Errorf("%w: %s", ErrNoLeader, remedy)}
		case err != nil && !timedOut:
			return err
		}
	}

	if err := v.encode(contextWriter{ctx, w}); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return &Error{Op: op, Err: err}
	}
	return nil
}

type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.w.Write(p)
}

// read returns a view that includes every write that was acknowledged before.
func (s *Store) read(ctx context.Context, op string) (*view, error) { return s.view(ctx, op, false) }

// view is read, or, if serializable, returns what this member has.
func (s *Store) view(ctx context.Context, op string, serializable bool) (*view, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var err error
	if serializable {
		s.observers.look()
		err = s.engine.local()
	} else {
		err = s.engine.readable(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, &Error{Op: op, Err: err}
	}
	return s.current.Load(), nil
}

// propose has a command applied and returns what the state machine says. When ctx ends the command may still be
// applied.
func (s *Store) propose(ctx context.Context, op string, cmd command) (result, error) {
	if err := ctx.Err(); err != nil {
		return result{}, err
	}
	if err := s.usable(cmd.kind); err != nil {
		return result{}, &Error{Op: op, Err: err}
	}
	began := s.metrics.began()
	p := s.engine.submit(cmd)
	r, err := p.wait(ctx)
	s.metrics.proposed(cmd.kind, began, &r, err)
	if err != nil {
		if ctx.Err() != nil {
			return result{}, ctx.Err()
		}
		return result{}, &Error{Op: op, Err: err}
	}
	return r, nil
}

// newClusterID returns a random id, never 0.
func newClusterID() uint64 { return 1 + rand.Uint64N(1<<63) }
