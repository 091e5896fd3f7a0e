package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/raftlog"
	"github.com/keelson-dev/keelson/store/internal/transport"
)

const (
	// memberTrailing is what a member keeps of Raft's log behind a snapshot, for others that are a little behind.
	memberTrailing = 10_240
	// retryDelay is how long a member waits before it tries again what failed, unless the leader changes first.
	retryDelay = 50 * time.Millisecond
	// callTimeout bounds a call to another member. What it was for is tried again.
	callTimeout = 2 * time.Second
)

// member is one of a cluster, or a lone store, which is a cluster of one. What it proposes goes to the leader, which may
// be itself, again and again until its own state machine has run it: that tells the outcome, whoever led meanwhile, and
// whatever answers were lost. The state machine runs what has the same session and number once.
type member struct {
	*durable
	self       raft.ServerID
	addr       raft.ServerAddress
	founders   []transport.Peer
	founding   uint64      // foundersSum of the cluster that this member has founded; 0 if it has joined one
	held       atomic.Bool // see seekAdmission
	session    uint64
	peers      *transport.Peers
	transport  *transport.Raft
	background context.Context
	cancel     context.CancelFunc
	loops      sync.WaitGroup
	entering   sync.WaitGroup // entries on their way into Raft, see enter
	intake     intake

	leaderTerm atomic.Uint64 // the term in which this member leads and has applied all from before; 0 if it does not
	progress   signal        // the state machine has moved
	turn       signal        // another member leads, or none
	hurry      chan struct{} // followers should learn what is committed
	roster     atomic.Pointer[roster]
	notices    commitNotices
	rounds     rounds
	renewals   renewals
	soleVoter  soleVoter
	changeLock chan struct{} // full while a change of membership is checked and committed
	monitor    *memberMonitor
	record     commitRecord
	discovery  discovery
	staleLog   staleLog

	describing, forgetting, raising proposal   // the monitor's
	described                       attributes // what describing proposes

	waiting struct {
		sync.Mutex
		closed bool
		number uint64   // of the newest command
		size   int      // of the last entry
		spare  [][]byte // of entries that have run, for the next ones
		all    batches  // those without an outcome, by number
		queue  batches  // those of them that are not on their way
	}
}

// signal wakes all who wait for something to have changed.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns what will be closed by the next call of fire.
func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) fire() {
	s.mu.Lock()
	ch := s.ch
	s.ch = nil
	s.mu.Unlock()
	if ch != nil {
		close(ch)
	}
}

// openMember opens a member of a cluster. It does not wait for the others: what is asked of it does. One without others,
// such as a lone store, leads when it returns.
func openMember(ctx context.Context, s *Store) (_ engine, err error) {
	d, err := openDisk(ctx, s)
	if err != nil {
		return nil, err
	}
	d.warnOfCut()
	d.ages.load()
	founding, self := s.cfg.founders()
	m := &member{
		durable: d, self: raft.ServerID(self.Name), addr: raft.ServerAddress(self.Addr), founders: founding,
		session: 1 + rand.Uint64N(1<<63), hurry: make(chan struct{}, 1), monitor: newMemberMonitor(), changeLock: make(chan struct{}, 1),
	}
	m.record.saving = make(chan struct{}, 1)
	m.discovery.met, m.discovery.occupant = map[string]*introduction{}, map[string]string{}
	m.background, m.cancel = context.WithCancel(context.Background())
	if m.notices.last, err = m.logs.LastIndex(); err != nil {
		return nil, errors.Join(err, m.logs.Close())
	}
	trailing := uint64(memberTrailing)
	if m.logs = s.metrics.timed(m.logs); m.lone() {
		trailing, m.machine.ran = trailingEntries, m.ran
	} else {
		m.logs = raftlog.Cached(m.logs)
	}
	m.logs = &noticingDisk{Disk: &measuredDisk{m.logs, &m.monitor.disk}, notices: &m.notices}
	m.failing = func() { m.progress.fire(); m.turn.fire() } // nobody waits for what will not come
	m.machine.owned, m.machine.moving, m.machine.moved, m.machine.restored = m.owned, m.moving, m.progress.fire, m.onRestored
	m.machine.snapshotting = m.noteBeforeSnapshot
	defer func() {
		if err != nil {
			err = errors.Join(err, m.close())
		}
	}()
	m.peers, err = transport.New(transport.Config{
		Self: self, Peers: m.founders, Alone: m.lone(), Listener: s.cfg.Listener, Dial: s.cfg.Dial, TLS: s.cfg.TLS, Logger: s.cfg.Logger,
		Members: m.known, Cluster: m.knownCluster, Handler: m, Loops: &m.loops, Called: s.metrics.called,
		Held: m.held.Load, Describe: m.respond, Screen: m.screen,
		Failed: func() error {
			if err := m.failure(); hasFailed(err) {
				return err
			}
			return nil
		},
	})
	if err != nil {
		close(m.done) // no loop runs
		return nil, err
	}
	m.transport = transport.NewRaft(m.peers, newRaftLogger(s.cfg.Logger))
	var founders []raft.Server
	if !s.cfg.Join {
		founders = voters(m.founders)
	}
	pristine, err := m.pristine()
	if err != nil {
		close(m.done)
		return nil, err
	}
	m.held.Store(pristine && len(m.founders) > 1)
	// A new member must dial a peer to be admitted. Any other is of some use without that, so only Health reports its mistakes.
	if err := m.peers.CheckDialing(); err != nil && m.held.Load() {
		close(m.done)
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if err := m.start(m.transport, m.self, founders, trailing); err != nil {
		close(m.done)
		return nil, err
	}
	if m.founding, err = m.founded(); err != nil {
		close(m.done)
		return nil, err
	}
	if err := m.loadMemo(); err != nil {
		close(m.done)
		return nil, err
	}
	m.peers.Admit(m.founding)
	changes := make(chan raft.Observation, 16)
	m.raft.RegisterObserver(raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	m.loops.Go(m.propose)
	m.loops.Go(func() { m.ages.keep(m.background.Done()) })
	m.loops.Go(func() { m.watchLeader(changes) })
	if !m.lone() {
		m.runPeerLoops()
		if m.held.Load() {
			m.loops.Go(m.seekAdmission)
		} else {
			m.loops.Go(m.checkPeers)
		}
	}
	if servers := m.configuration().Servers; len(servers) == 1 && servers[0].ID == m.self {
		if err := m.leadAlone(ctx); err != nil {
			return nil, err
		}
	} else if m.lone() {
		return nil, fmt.Errorf("%w: the stored cluster has members %v, and Name is empty", ErrConfig, servers)
	}
	if s.cfg.Restore != nil {
		if err := m.restore(s.cfg.Restore); err != nil {
			return nil, err
		}
		m.begin() // reads go by the newest command, and the restore was none
	}
	if m.lone() {
		if err := m.raiseAlone(ctx); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// lone reports whether this is a store without a name: nobody else can reach it or join it, and it tells nothing of itself
// as a member.
func (m *member) lone() bool { return m.store.Name() == "" }

// leadAlone stands for election now, instead of when the election time-out has passed, and waits for it.
func (m *member) leadAlone(ctx context.Context) error {
	m.machine.unwatched.Store(m.raft.LastIndex()) // it leads only when it has applied a later entry
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.self), Addr: []byte(m.addr)}
	delivering, cancel := context.WithCancel(ctx)
	defer cancel()
	m.loops.Go(func() { // a failure shuts Raft down, and then nothing takes the message
		_ = m.await(delivering, func() bool { return false })
		cancel()
	})
	if _, err := m.transport.Deliver(delivering, &raft.TimeoutNowRequest{RPCHeader: header}); err != nil {
		return cmp.Or(m.failure(), err)
	}
	for turn := m.turn.next(); !m.leadsAlone(); turn = m.turn.next() {
		if err := m.failure(); err != nil {
			return err
		}
		if err := m.pause(ctx, turn); err != nil {
			return err
		}
	}
	return nil
}

func (m *member) configuration() raft.Configuration {
	m.mu.Lock()
	r := m.raft
	m.mu.Unlock()
	if r == nil {
		return raft.Configuration{}
	}
	return r.GetConfiguration().Configuration()
}

// roster is what known has made of a configuration, which Raft never changes.
type roster struct {
	of    *raft.Server // its first
	peers []transport.Peer
}

// known returns the members; it must not be changed. While this one is not among them, because it has not been told yet,
// or has of a past in which it was not there, those of the Config are too.
func (m *member) known() []transport.Peer {
	servers := m.configuration().Servers
	if len(servers) == 0 {
		return m.founders
	}
	if r := m.roster.Load(); r != nil && r.of == &servers[0] {
		return r.peers
	}
	r := &roster{of: &servers[0]}
	for _, s := range servers {
		r.peers = append(r.peers, transport.Peer{Name: string(s.ID), Addr: string(s.Address)})
	}
	has := func(name string) bool {
		return slices.ContainsFunc(r.peers, func(p transport.Peer) bool { return p.Name == name })
	}
	if !has(string(m.self)) {
		for _, p := range m.founders {
			if !has(p.Name) {
				r.peers = append(r.peers, p)
			}
		}
	}
	m.roster.Store(r)
	return r.peers
}

// watchLeader follows who leads.
func (m *member) watchLeader(changes <-chan raft.Observation) {
	leads := m.raft.LeaderCh()
	last := raft.ServerID("")
	for {
		m.store.leaseAges.setLeaderKnown(m.hasLeader())
		select {
		case mine := <-leads:
			m.leaderTerm.Store(0)
			if mine {
				m.begin()
			}
			m.turn.fire()
		case <-changes:
			if _, now := m.raft.LeaderWithID(); now != "" && now != last {
				last = now
				m.store.metrics.led()
			}
			m.store.membershipChanged.fire()
			m.turn.fire()
		case <-m.background.Done():
			return
		}
	}
}

// begin begins a leadership: a command of the new term is committed, and so everything from before is too, and leases get
// their time again (see leaseAges), since nobody could keep them alive while nobody led.
func (m *member) begin() {
	term := m.raft.CurrentTerm()
	for m.raft.State() == raft.Leader && m.failure() == nil {
		open := announcement(term)
		if err := m.apply(encodeCommand(&open)); err == nil {
			if m.raft.CurrentTerm() == term {
				m.store.leaseAges.caughtUp()
				m.store.leaseKeeper.reset(m.store.current.Load().leases)
				m.lead(term)
				m.moving() // there were no notices before
				m.monitor.nudge()
				m.turn.fire()
			}
			return
		}
		select {
		case <-time.After(retryDelay):
		case <-m.background.Done():
			return
		}
	}
}

// term implements engine.
func (m *member) term() uint64 {
	term := m.leaderTerm.Load()
	if term == 0 || m.raft.State() != raft.Leader || m.raft.CurrentTerm() != term {
		return 0
	}
	return term
}

// enter runs f, which gives Raft an entry and waits for it, unless the member is closing or has failed. Raft (v1.7.3, v1.8.0)
// forgets to answer for entries that are on their way to the state machine when it is shut down, and so that waits
// for them. It need not wait long: without a majority, a leader steps down.
func (m *member) enter(f func() error) error {
	m.mu.Lock()
	if refused := m.refusal(); refused != nil {
		m.mu.Unlock()
		return refused
	}
	m.entering.Add(1)
	m.mu.Unlock()
	defer m.entering.Done()
	return m.intake.pass(f)
}

func (m *member) apply(entry []byte) error {
	return m.enter(func() error { return m.raft.ApplyLog(raft.Log{Data: entry, Extensions: m.commitStamp()}, 0).Error() })
}

// spawn runs f, unless the member is closing.
func (m *member) spawn(f func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closing {
		m.loops.Go(f)
	}
	return !m.closing
}

func (m *member) close() error {
	if m.raft != nil && m.term() != 0 && len(m.configuration().Servers) > 1 {
		// Who leads hands over before it goes: the others need not find out.
		if err := m.transfer(); err != nil {
			m.store.cfg.Logger.Sugar().Infof("leadership could not be handed over: %v", err)
		}
	}
	m.mu.Lock()
	if m.closing {
		m.mu.Unlock()
		return nil
	}
	m.closing = true
	m.changed()
	m.mu.Unlock()
	m.nudge()
	if m.peers != nil { // followers that respond to heartbeats and store nothing would keep a leader waiting for its entries
		defer time.AfterFunc(callTimeout, m.peers.Close).Stop()
	}
	m.entering.Wait()
	m.cancel()
	m.stop()
	if m.peers != nil {
		m.peers.Close()
	}
	<-m.done
	var err error
	if stopped := m.stop(); stopped != nil {
		err = m.finished(stopped)
	}
	if m.transport != nil {
		err = errors.Join(err, m.transport.Close())
	}
	m.loops.Wait()
	if err == nil && m.record.known.Load() != nil && !m.lone() && !hasFailed(m.failure()) {
		m.saveMemo(true)
	}
	if err == nil && !hasFailed(m.failure()) {
		m.ages.saveIfLeases(nil)
	}
	return errors.Join(err, m.logs.Close())
}
