package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// AlarmKind says what a member is short of.
type AlarmKind uint8

const (
	// AlarmQuota says that the member refused a put, or a lease, for which Config.QuotaBytes had no room, and that no
	// room was made since.
	AlarmQuota AlarmKind = 1 << iota
	// AlarmDisk says that the member's disk has less free than Config.MinFreeBytes. While one voter says so all refuse
	// to put: each keeps all data. It lapses when that member has stopped or was not heard for 15 seconds. A learner that says so gets no vote.
	AlarmDisk
)

func (k AlarmKind) String() string {
	switch k {
	case AlarmQuota:
		return "quota exceeded"
	case AlarmDisk:
		return "disk nearly full"
	default:
		return fmt.Sprintf("alarm %d", uint8(k))
	}
}

// label is the kind's value in metrics.
func (k AlarmKind) label() string {
	if k == AlarmDisk {
		return "disk"
	}
	return "quota"
}

// Alarm is what a member has said that it is short of.
type Alarm struct {
	// Member is its name, empty for a store without one, and MemberID that of Member.
	Member   string
	MemberID uint64
	Kind     AlarmKind
}

// alarms returns what this member is short of.
func (s *Store) alarms() (kinds AlarmKind) {
	if full := s.full.Load(); full > 0 && s.current.Load().bytes >= full {
		kinds |= AlarmQuota
	}
	if s.space.low.Load() {
		kinds |= AlarmDisk
	}
	return kinds
}

// allAlarms returns those of all members. A member learns of the others' with a second's delay or so.
func (s *Store) allAlarms() (all []Alarm) {
	add := func(name string, kinds AlarmKind) {
		for _, kind := range []AlarmKind{AlarmQuota, AlarmDisk} {
			if kinds&kind != 0 {
				all = append(all, Alarm{name, MemberID(name), kind})
			}
		}
	}
	add(s.Name(), s.alarms())
	for _, a := range s.current.Load().members {
		if a.alarms != 0 && a.name != s.Name() && !s.lapsed(a.name) {
			add(a.name, a.alarms)
		}
	}
	slices.SortStableFunc(all, func(a, b Alarm) int {
		if a.Member < b.Member {
			return -1
		} else if a.Member > b.Member {
			return 1
		}
		return 0
	})
	return all
}

// Disarm forgets this member's AlarmQuota, until it has to refuse something again. AlarmDisk goes away by itself when
// there is room, and only then.
func (s *Store) Disarm() { s.full.Store(0) }

// shortOfDisk returns whose disk is nearly full.
func (s *Store) shortOfDisk() (member string, low bool) {
	if s.space.low.Load() {
		return s.Name(), true
	}
	members := s.current.Load().members
	for i := range members {
		if members[i].alarms&AlarmDisk == 0 || members[i].name == s.Name() {
			continue
		}
		if s.votes(members[i].name) && !s.lapsed(members[i].name) {
			return members[i].name, true
		}
	}
	return "", false
}

// votes reports whether another member is a voter. A learner's disk holds nobody else back.
func (s *Store) votes(name string) bool {
	m, ok := s.engine.(*member)
	return ok && slices.ContainsFunc(m.configuration().Servers, func(server raft.Server) bool {
		return string(server.ID) == name && server.Suffrage == raft.Voter
	})
}

// lapsed reports whether another member's alarms no longer count. It can't take them back itself.
func (s *Store) lapsed(name string) bool {
	m, ok := s.engine.(*member)
	return ok && m.monitor.silent(name)
}

// limited says whether something that is put could be refused.
func (s *Store) limited() bool {
	_, low := s.shortOfDisk()
	return low || s.cfg.QuotaBytes > 0
}

// room refuses something to put before it becomes part of the log, where that is certain. Else the state machine
// decides, by the bound that the command carries.
func (s *Store) room(ctx context.Context, op string) error {
	if err := s.spare(op, nil); err != nil {
		s.metrics.rejected(AlarmDisk)
		return err
	}
	if !s.crowded() {
		return nil
	}
	if s.Name() != "" { // this member may not have heard yet that room was made
		if _, err := s.read(ctx, op); err != nil {
			return err
		}
	}
	held, quota := s.current.Load().bytes, s.cfg.QuotaBytes
	if held <= quota {
		return nil
	}
	return s.overQuota(op)
}

// overQuota raises AlarmQuota and returns the error for a write that it rejects.
func (s *Store) overQuota(op string) error {
	s.noteQuota(ErrQuota)
	return &Error{Op: op, Err: fmt.Errorf("%w: the store holds %d bytes, and %d are allowed", ErrQuota, s.current.Load().bytes, s.cfg.QuotaBytes)}
}

// proposeBounded proposes a transaction that has puts while there is a limit. Only the branch that is taken counts. A full disk is a bound of
// one byte, which the state machines of all releases apply alike. What is certain to be rejected stays out of the log.
func (s *Store) proposeBounded(ctx context.Context, op string, cmd command) (result, error) {
	cmd.bound = s.cfg.QuotaBytes
	if cmd.txn.UseReserve {
		cmd.bound = s.quotaWithReserve()
	}
	full := s.spare(op, cmd.txn)
	if full != nil {
		cmd.bound = 1
	}
	var r result
	if cmd.bound > 0 && s.current.Load().bytes >= cmd.bound || full != nil {
		v, err := s.read(ctx, op)
		if err != nil {
			return r, err
		}
		r = (&state{view: *v}).bounded(&cmd)
	}
	if r.err == nil {
		var err error
		if r, err = s.propose(ctx, op, cmd); err != nil {
			return r, err
		}
	}
	switch rejected := errors.Is(r.err, ErrQuota); {
	case rejected && full != nil:
		s.metrics.rejected(AlarmDisk)
		return r, full
	case rejected:
		return r, s.overQuota(op)
	case full == nil && !cmd.txn.UseReserve && !s.crowded():
		s.noteQuota(r.err)
	}
	return r, nil
}

func (s *Store) quotaWithReserve() int64 {
	return s.cfg.QuotaBytes + min(s.cfg.QuotaBytes/8, math.MaxInt64-s.cfg.QuotaBytes)
}

// crowded reports whether this member's newest view holds more than is allowed.
func (s *Store) crowded() bool {
	return s.cfg.QuotaBytes > 0 && s.current.Load().bytes > s.cfg.QuotaBytes
}

// spare returns why nothing can be put while a disk is nearly full, or nil. txn is nil for other writes than transactions.
func (s *Store) spare(op string, txn *Txn) error {
	useReserve := txn != nil && txn.UseReserve
	member, low := s.shortOfDisk()
	if !low || useReserve && !s.space.exhausted(s, int64(txn.size())) {
		return nil
	}
	why := "the disk has less free space than is kept in reserve, and only deletions and the updates that they need are accepted: free space on it"
	switch {
	case useReserve:
		why = "the disk's reserve is used up too, and only deletions that take no update are accepted: free space on it"
	case member != s.Name():
		why = fmt.Sprintf("the disk of member %q has less free space than is kept in reserve, and only deletions and the updates that they "+
			"need are accepted: free space on that disk, or stop or remove that member", member)
	}
	return &Error{Op: op, Err: fmt.Errorf("%w: %w: %s", ErrQuota, ErrDiskFull, why)}
}

// noteQuota takes note of what the state machine said to something that was put.
func (s *Store) noteQuota(err error) {
	if errors.Is(err, ErrQuota) {
		s.metrics.rejected(AlarmQuota)
		s.full.Store(max(1, s.current.Load().bytes))
	} else if err == nil && s.full.Load() != 0 {
		s.full.Store(0)
	}
}

// bounded returns an error if a command would make the state larger than its proposer allows. It is part of the
// command, so that all members decide alike whatever their own Config says. Only what is put counts: a transaction
// that deletes as well makes no room, since history stays until it is compacted.
func (st *state) bounded(cmd *command) result {
	var growth int64
	switch {
	case cmd.kind == commandTxn && cmd.txn == nil:
		growth = st.putSize(&cmd.put)
	case cmd.kind == commandTxn:
		may := st.allowed()
		path := st.branches(cmd.txn, nil, &may)
		if may.left < 0 {
			return result{err: errVisits}
		}
		growth = st.growth(cmd.txn, &path)
	case cmd.kind == commandGrant:
		growth = 1 // leases are not counted; there must be room all the same
	}
	if growth == 0 || st.bytes+growth <= cmd.bound {
		return result{}
	}
	return result{err: ErrQuota, key: string(cmd.put.Key)}
}

// growth is how much a transaction puts, in the branches of path.
func (st *state) growth(txn *Txn, path *[]bool) (n int64) {
	ops := txn.branch(next(path))
	for i := range ops {
		switch op := &ops[i]; {
		case op.Put != nil:
			n += st.putSize(op.Put)
		case op.Txn != nil:
			n += st.growth(op.Txn, path)
		}
	}
	return n
}

func (st *state) putSize(put *PutRequest) int64 {
	value := len(put.Value)
	if put.IgnoreValue {
		value = 0
		if current := st.current(put.Key); current != nil {
			value = len(current.Value)
		}
	}
	return int64(len(put.Key)+value) + mvcc.VersionOverhead
}
