package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// AlarmKind says what a member is short of.
type AlarmKind uint8

const (
	// AlarmQuota says that the data are larger than the member's Config.QuotaBytes, or that it rejected a put or a lease for
	// that quota and no space was freed since.
	AlarmQuota AlarmKind = 1 << iota
	// AlarmDisk says that the member's disk has less free than Config.MinFreeBytes. While one voter says so all refuse
	// to put: each keeps all data. It lapses when that member has stopped or was not heard for 15 seconds.
	// A learner that says so gets no vote.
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
	if s.outOfQuota(s.current.Load()) {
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

// Disarm clears this member's AlarmQuota until it rejects a write again, unless the data are larger than the quota. AlarmDisk goes
// away by itself when there is room, and only then.
func (s *Store) Disarm() {
	if s.full.Load() != nil { // every put calls it
		s.full.Store(nil)
	}
}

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
	return low || s.limits.quota > 0
}

// room rejects a put or a grant while a disk is nearly full.
func (s *Store) room(op string) error {
	err := s.spare(op, nil)
	if err != nil {
		s.metrics.rejected(AlarmDisk)
	}
	return err
}

// shortage is what the store held when it rejected a write for the quota. One field is set: live if the live data left no space, and
// bytes if history that must be kept did.
type shortage struct{ live, bytes int64 }

// overQuota raises AlarmQuota and returns the error for a write that it rejects.
func (s *Store) overQuota(op string, cmd *command, at *shortage, why string) error {
	s.metrics.rejected(AlarmQuota)
	err := &Error{Op: op, Key: string(cmd.put.Key), Err: fmt.Errorf("%w: %s", ErrQuota, why)}
	if s.full.Swap(at) == nil {
		s.cfg.Logger.Sugar().Warnf("writes are rejected: %v", err.Err)
	}
	return err
}

// outOfQuota reports whether AlarmQuota is raised.
func (s *Store) outOfQuota(v *view) bool {
	switch at := s.full.Load(); {
	case s.limits.quota > 0 && v.live > s.limits.quota:
		return true
	case at == nil:
		return false
	case at.bytes > 0: // the next write compacts whatever has become old enough
		return v.bytes >= at.bytes && s.limits.expendable(v, s.aged.Load()) <= v.compacted
	default:
		return v.live >= at.live
	}
}

// proposeBounded proposes a transaction that has puts while there is a limit. Only the branch that is taken counts. A full disk is a bound of
// one byte, which the state machines of all releases apply alike. What is certain to be rejected stays out of the log.
func (s *Store) proposeBounded(ctx context.Context, op string, cmd command) (result, error) {
	full := s.spare(op, cmd.txn)
	if full == nil {
		return s.proposeWithin(ctx, op, cmd, cmd.txn.size(), cmd.txn.UseReserve)
	}

	cmd.bound = 1
	v, err := s.read(ctx, op)
	if err != nil {
		return result{}, err
	}
	r := (&state{view: *v}).bounded(&cmd)
	if r.err == nil {
		if r, err = s.propose(ctx, op, cmd); err != nil {
			return r, err
		}
	}
	if errors.Is(r.err, ErrQuota) {
		s.metrics.rejected(AlarmDisk)
		return r, full
	}
	return r, nil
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

// grantSize is the space that a grant needs. Leases are not counted, but there must be space all the same.
const grantSize = 1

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
		growth = grantSize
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
			value = len(current.Value())
		}
	}
	return int64(len(put.Key)+value) + mvcc.VersionOverhead
}
