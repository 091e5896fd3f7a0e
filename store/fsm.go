package store

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/store/internal/raftlog"
)

// machine is the state machine as Raft drives it: one goroutine of Raft's calls all methods but failure. When it
// meets what it can't read it stops for good, since going on would make a different state.
type machine struct {
	store     *Store
	state     *state
	onFail    func(error)
	failed    atomic.Pointer[error]
	index     atomic.Uint64 // of the newest entry, of commands and configurations, that was applied
	unwatched atomic.Uint64 // the entries up to this one are applied before Open returns, and so before there is a watcher
	halted    func() error  // not nil when the member has stopped or is closing; may not be set
	restoring error         // of the newest Restore
	// owned, if set, is called when an entry is about to run, with its first command. It returns the batch that the entry
	// was made of, if somebody here waits for it: from then on it belongs to the machine.
	owned func(first *command, count int) *batch
	ran   func(*batch)  // if set, is called when that batch is over
	mine  []*batch      // of the entries at hand: who waits is told what they did when that is visible
	held  *raftlog.Held // of the disk; nil if it has none
	// moving, if set, is called before entries are applied, moved when what they did is visible.
	moving, moved func()
	spare         [2]decoded // the memory that every entry is decoded into
	// restored, if set, is called when a snapshot took the state's place; it must not keep the state.
	restored func(*state)
	// snapshotting, if set, is called before a snapshot is taken, while the log still has the entries that it replaces.
	snapshotting func()
	// persisting, if set, is called before a snapshot is written, on the goroutine that writes it.
	persisting func()

	// versioned, if set, is called when the version of the formats in use is another.
	versioned func(uint64)
	unloaded  error // why a snapshot was not restored

	mu    sync.Mutex
	rings [2]checkpointRing // the newest hashes, close together and further apart
}

var (
	_ raft.FSM         = (*machine)(nil)
	_ raft.BatchingFSM = (*machine)(nil)
)

func (m *machine) fail(err error) {
	if m.failed.CompareAndSwap(nil, &err) {
		m.onFail(err)
	}
}

func (m *machine) failure() error {
	if err := m.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Apply implements raft.FSM.
func (m *machine) Apply(entry *raft.Log) any { return m.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch implements raft.BatchingFSM. The answer to an entry is an error, or nil: who waits for what its commands did
// is told without Raft.
func (m *machine) ApplyBatch(entries []*raft.Log) []any {
	began := m.store.metrics.began()
	if m.moving != nil {
		m.moving()
	}
	last := entries[len(entries)-1].Index
	m.state.unwatched = last <= m.unwatched.Load()
	answers := make([]any, len(entries))
	reader := m.read(entries)
	for i, entry := range entries {
		if entry.Type != raft.LogCommand { // a configuration, which Raft already uses
			m.store.membershipChanged.fire()
			continue
		}
		e := reader.next()
		if err := m.entry(entry, e); err != nil {
			m.fail(fmt.Errorf("raft entry %d: %w", entry.Index, err))
			answers[i] = m.failure()
		}
		reader.release(e)
	}
	m.show()
	m.index.Store(last)
	if m.held != nil {
		m.held.Ran(last)
	}
	m.store.metrics.applied(began)
	m.tell()
	if m.ran != nil {
		for _, b := range m.mine {
			m.ran(b)
		}
	}
	clear(m.mine)
	m.mine = m.mine[:0]
	if m.moved != nil {
		m.moved()
	}
	return answers
}

// show makes what has run visible. Only then anybody may be told.
func (m *machine) show() { m.store.publish(m.state) }

func (m *machine) tell() {
	for _, b := range m.mine {
		b.tell()
	}
}

// entry runs an entry, which e may have decoded, and forgets e.
func (m *machine) entry(entry *raft.Log, e *decoded) error {
	defer e.forget()
	if err := m.failure(); err != nil {
		return err
	}
	if m.halted != nil {
		if err := m.halted(); hasFailed(err) { // the entry, or one before it, may be another than was stored
			return err
		}
	}
	if err := m.understand(entry.Data, e); err != nil {
		return err
	}
	encoded, commands := e.encoded, e.commands
	m.store.metrics.entry(len(commands), len(entry.Data))
	version := m.state.version
	var mine *batch
	if m.owned != nil && len(commands) > 0 {
		if mine = m.owned(&commands[0], len(commands)); mine != nil {
			m.mine = append(m.mine, mine)
		}
	}
	room := 0 // for events
	for i := range commands {
		if i == room {
			if room = len(commands); mine != nil {
				room = min(room, i+mine.stride)
			}
			m.state.expect(room - i)
		}
		m.state.mix(encoded[i])
		r := m.state.apply(&commands[i], entry.Term)
		m.state.mixEffect()
		m.mark()
		if mine != nil && mine.note(&r) && i+1 < len(commands) {
			m.show()
			m.tell()
		}
	}
	if m.versioned != nil && m.state.version != version {
		m.versioned(m.state.version)
	}
	return nil
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.failure(); err != nil {
		return nil, err
	}
	if m.snapshotting != nil {
		m.snapshotting()
	}
	return &machineSnapshot{m.state.snapshot(), m.state.sharedSessions(), m.halt, m.store.metrics, m.persisting}, nil
}

// Restore implements raft.FSM: the new state is complete and verified before it takes the old one's place.
func (m *machine) Restore(in io.ReadCloser) (err error) {
	defer func() {
		err = errors.Join(err, in.Close())
		m.store.metrics.snapshot("restored", err)
		m.restoring = err
	}()
	st, err := decodeSnapshot(in, m.store.cfg.supported())
	if err != nil {
		m.unloaded = err
		return err
	}
	if m.state.cluster != 0 && st.cluster == m.state.cluster && st.applied < m.state.applied {
		// Raft (v1.7.3, v1.8.0) installs what a leader sends it, also when it is older. What was observed is not taken back.
		return fmt.Errorf("a snapshot after %d commands was sent, and this member has run %d", st.applied, m.state.applied)
	}
	if err := m.store.install(st); err != nil {
		return err
	}
	m.state = st
	m.mu.Lock() // hashes from before may be of other data
	for i := range m.rings {
		m.rings[i] = checkpointRing{every: m.rings[i].every}
	}
	m.mu.Unlock()
	if m.versioned != nil {
		m.versioned(st.version)
	}
	if m.restored != nil {
		m.restored(st)
	}
	return nil
}

type machineSnapshot struct {
	view     *view
	sessions ordered.Tree[*session]
	failure  func() error
	metrics  *metrics
	before   func()
}

// Persist implements raft.FSMSnapshot.
func (s *machineSnapshot) Persist(sink raft.SnapshotSink) (err error) {
	defer func() { s.metrics.snapshot("saved", err) }()
	if err = s.failure(); err == nil {
		if s.before != nil {
			s.before()
		}
		err = s.view.encodeWith(haltingWriter{sink, s.failure}, s.sessions)
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// haltingWriter ends a snapshot that is being written when nobody needs it any more.
type haltingWriter struct {
	io.Writer
	failure func() error
}

func (w haltingWriter) Write(p []byte) (int, error) {
	if err := w.failure(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}

// halt returns why the machine need not go on.
func (m *machine) halt() error {
	if err := m.failure(); err != nil || m.halted == nil {
		return err
	}
	return m.halted()
}

// Release implements raft.FSMSnapshot.
func (s *machineSnapshot) Release() {}
