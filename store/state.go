package store

import (
	"hash/crc32"
	"slices"
	"sort"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/store/internal/mvcc"
	"github.com/keelson-dev/keelson/watch"
)

// firstRevision is the revision of a new store, as in etcd.
const firstRevision = 1

// degree of the copy-on-write trees: small enough that copying a path is cheap, since every batch copies one.
const degree = 16

type leaseRecord struct {
	id       int64
	ttl      time.Duration
	renewals uint64
}

func leaseLess(a, b leaseRecord) bool { return a.id < b.id }

type attachment struct {
	lease int64
	key   string
}

func attachmentLess(a, b attachment) bool {
	if a.lease != b.lease {
		return a.lease < b.lease
	}
	return a.key < b.key
}

// view is the state at one moment: immutable, and read without a lock.
type view struct {
	items     mvcc.Tree
	leases    ordered.Tree[leaseRecord]
	attached  ordered.Tree[attachment]
	revision  int64
	compacted int64
	cluster   uint64
	applied   uint64       // commands
	hash      uint64       // over all commands
	bytes     int64        // keys, values and overhead of all versions
	live      int64        // the part of bytes that the newest versions of existing keys take; in neither snapshots nor the hash
	keys      int64        // that exist
	version   uint64       // of the formats in use
	members   []attributes // by name; shared, and so never changed
	// touched are all versions whose revision is not compacted, in the order in which they were made; only the newest
	// view appends to the array.
	touched []*mvcc.Version
	log     any // identifies the watch log that has the state's events
}

// state is the state machine: apply is a pure function of the state, the command and its Raft term. One goroutine
// uses it.
type state struct {
	view
	sessions ordered.Tree[*session]
	proposer *session // the one used last; nil means none
	age      uint64   // how often the sessions have been shared
	events   []change
	buffer   []watch.Event[Event] // of all changes in events
	notes    []leaseNote
	term     uint64 // of the last command; only for notes
	sub      int32
	last     *view // the newest snapshot, whose trees are shared as long as they don't change
	dirty    struct{ items, leases, attached bool }

	// unwatched means that no watcher can exist before the next publish, so the changes need no events.
	unwatched bool
}

// leaseNote tells the keeper of time that a lease was granted or renewed, or is gone.
type leaseNote struct {
	rec  leaseRecord
	gone bool

	// The other fields are for leaseAges. A note that has one of the last two is about no lease.
	applied   uint64 // the number of its command
	term      uint64 // this is the first command of that term
	announced bool   // the command is an announcement
}

// change is a revision and its events, to be appended to the watch log.
type change struct {
	revision int64
	events   []watch.Event[Event]
	start    int // of events in the state's buffer, until drain
}

func newState() *state {
	return &state{sessions: newSessions(), view: view{
		leases:   ordered.New(degree, leaseLess),
		attached: ordered.New(degree, attachmentLess),
		revision: firstRevision,
		version:  1,
	}}
}

// snapshot returns the state as it is now.
func (st *state) snapshot() *view {
	v := st.view
	if st.last == nil || st.dirty.items {
		v.items = st.items.Copied()
	} else {
		v.items = st.last.items
	}
	if st.last == nil || st.dirty.leases {
		v.leases = ordered.Clone(st.leases)
	} else {
		v.leases = st.last.leases
	}
	if st.last == nil || st.dirty.attached {
		v.attached = ordered.Clone(st.attached)
	} else {
		v.attached = st.last.attached
	}
	st.dirty.items, st.dirty.leases, st.dirty.attached = false, false, false
	st.last = &v
	return &v
}

// expect makes room for what so many commands will change, since it is likely one event each.
func (st *state) expect(commands int) {
	st.events = slices.Grow(st.events, commands)
	if !st.unwatched {
		st.buffer = slices.Grow(st.buffer, commands)
	}
}

// drain returns what has changed since the last call.
func (st *state) drain() ([]change, []leaseNote) {
	changes, notes, end := st.events, st.notes, len(st.buffer)
	for i := len(changes) - 1; i >= 0; i-- {
		start := changes[i].start
		changes[i].events, end = st.buffer[start:end], start // neighbours in memory, for the watch log
	}
	st.events, st.notes, st.buffer = nil, nil, nil
	return changes, notes
}

// apply runs one command. term is the Raft term of the entry that carried it.
func (st *state) apply(cmd *command, term uint64) result {
	st.applied++
	if term != st.term {
		st.term = term
		st.note(leaseNote{term: term})
	}
	var r result
	if cmd.session != 0 && !st.admit(cmd) {
		r.err = errRepeated
	} else {
		r = st.dispatch(cmd, term)
	}
	st.sweep()
	if r.revision == 0 {
		r.revision = st.revision
	}
	return r
}

func (st *state) dispatch(cmd *command, term uint64) result {
	if cmd.bound > 0 {
		if r := st.bounded(cmd); r.err != nil {
			return r
		}
	}
	switch cmd.kind {
	case commandTxn:
		if cmd.txn == nil {
			return st.applyPut(&cmd.put)
		}
		return st.applyTxn(cmd.txn)
	case commandGrant:
		if cmd.lease <= 0 || cmd.ttl <= 0 || cmd.ttl > MaxLeaseTTL {
			return result{err: ErrLeaseTTL}
		}
		if _, exists := st.leases.Get(leaseRecord{id: cmd.lease}); exists {
			return result{err: ErrLeaseExists}
		}
		st.setLease(leaseRecord{id: cmd.lease, ttl: cmd.ttl})
		return result{ttl: cmd.ttl}
	case commandRenew:
		rec, found := st.leases.Get(leaseRecord{id: cmd.lease})
		if !found {
			return result{err: ErrLeaseNotFound}
		}
		rec.renewals++
		st.setLease(rec)
		return result{ttl: rec.ttl}
	case commandRevoke:
		return st.revoke(cmd.lease)
	case commandExpire:
		rec, found := st.leases.Get(leaseRecord{id: cmd.lease})
		if !found || rec.renewals != cmd.renewals || cmd.term != term {
			return result{err: ErrLeaseNotFound}
		}
		return st.revoke(cmd.lease)
	case commandCompact:
		return st.compact(cmd.revision)
	case commandOpen:
		if isAnnouncement(cmd, term) {
			st.note(leaseNote{announced: true})
		}
		if st.cluster == 0 {
			st.cluster = cmd.cluster
		}
		return result{}
	case commandDescribe:
		return st.describe(*cmd.about)
	case commandForget:
		return st.forget(cmd.name)
	case commandRaise:
		st.version = max(st.version, cmd.version)
		return result{}
	case commandNext:
		st.begin()
		st.put([]byte(cmd.name), []byte("next"), 0)
		st.commit()
		return result{}
	default:
		return result{err: ErrVersion}
	}
}

func (st *state) setLease(rec leaseRecord) {
	st.leases.ReplaceOrInsert(rec)
	st.dirty.leases = true
	st.note(leaseNote{rec: rec})
}

func (st *state) note(n leaseNote) {
	n.applied = st.applied
	st.notes = append(st.notes, n)
}

func (st *state) attach(lease int64, key string) {
	if lease != 0 {
		st.attached.ReplaceOrInsert(attachment{lease, key})
		st.dirty.attached = true
	}
}

func (st *state) detach(lease int64, key string) {
	if lease != 0 {
		st.attached.Delete(attachment{lease, key})
		st.dirty.attached = true
	}
}

// mix folds an encoded command into the rolling hash.
func (st *state) mix(encoded []byte) {
	sum := crc32.Checksum(encoded, castagnoli)
	st.hash = (st.hash ^ uint64(sum)) * 0x100000001b3
}

// mixEffect folds in what a command did, so that members which understand it differently have different hashes. What
// is folded in belongs to the version in use.
func (st *state) mixEffect() {
	for _, n := range [...]int64{st.revision, st.bytes, st.keys} {
		st.hash = (st.hash ^ uint64(n)) * 0x100000001b3
	}
	if st.version >= nextFormat {
		st.hash = (st.hash ^ uint64(st.leases.Len())) * 0x100000001b3
	}
}

// begin and commit bracket the changes of one revision.
func (st *state) begin() {
	st.sub = 0
	st.events = append(st.events, change{revision: st.revision + 1, start: len(st.buffer)})
}

func (st *state) commit() {
	if st.sub == 0 {
		st.events = st.events[:len(st.events)-1]
		return
	}
	st.revision++
}

// put appends a version; the caller has begun a revision. It returns the version before, nil if the key did not exist.
func (st *state) put(key, value []byte, lease int64) *mvcc.Version {
	var next, prev *mvcc.Version
	st.items.Append(mvcc.Text(key), func(last *mvcc.Version) *mvcc.Version {
		revision := st.revision + 1
		kv := mvcc.KV{Key: key, Value: value, CreateRevision: revision, ModRevision: revision, Version: 1, Lease: lease}
		if last != nil && !last.Tombstone() {
			prev = last
			kv.CreateRevision, kv.Version = prev.Created(), prev.Number()+1
		}
		next = mvcc.New(&kv, st.sub, last)
		return next
	})

	name := next.Name()
	if prev == nil || prev.Lease() != lease {
		if prev != nil {
			st.detach(prev.Lease(), name)
		}
		st.attach(lease, name)
	}
	if prev == nil { // otherwise no node has changed, so the last snapshot's tree has the version too
		st.keys++
		st.dirty.items = true
	}
	st.record(next, prev)
	return prev
}

// remove appends a tombstone; the caller has begun a revision. It returns nil if the key does not exist.
func (st *state) remove(key string) *mvcc.Version {
	prev := st.items.Get(key)
	if prev == nil || prev.Tombstone() {
		return nil
	}
	next := mvcc.New(&mvcc.KV{Key: []byte(key), ModRevision: st.revision + 1}, st.sub, prev)
	st.keys--
	st.detach(prev.Lease(), key)
	st.items.Set(next)
	st.dirty.items = true
	st.record(next, prev)
	return prev
}

// record takes note of a version that is in its place.
func (st *state) record(next, prev *mvcc.Version) {
	st.touched = append(st.touched, next)
	size := mvcc.VersionSize(next)
	st.bytes += size
	st.sub++
	if !next.Tombstone() {
		st.live += size
	}
	if prev != nil {
		st.live -= mvcc.VersionSize(prev)
		size += int64(len(prev.Value()))
	}
	if !st.unwatched {
		st.buffer = append(st.buffer, eventOf(next, size))
	}
}

// eventOf returns the event that wrote a version, which counts for size bytes in the watch log.
func eventOf(v *mvcc.Version, size int64) watch.Event[Event] {
	event := Event{Type: EventPut, KV: kvOf(v), PrevKV: kvOf(v.Before())}
	if v.Tombstone() {
		event.Type = EventDelete
	}
	return watch.Event[Event]{Key: mvcc.Text(event.KV.Key), Value: event, Size: int(size)}
}

func (st *state) revoke(id int64) result {
	if _, found := st.leases.Delete(leaseRecord{id: id}); !found {
		return result{err: ErrLeaseNotFound}
	}
	st.dirty.leases = true
	st.note(leaseNote{rec: leaseRecord{id: id}, gone: true})
	var keys []string
	ordered.AscendFrom(st.attached, attachment{lease: id}, func(a attachment) bool {
		if a.lease != id {
			return false
		}
		keys = append(keys, a.key)
		return true
	})
	st.begin()
	for _, key := range keys {
		st.remove(key)
	}
	st.commit()
	return result{}
}

// compact forgets what only revisions below revision can see.
func (st *state) compact(revision int64) result {
	switch {
	case revision <= st.compacted:
		return result{err: ErrCompacted, revision: st.compacted}
	case revision > st.revision:
		return result{err: ErrFutureRevision}
	}
	st.compacted = revision
	done := 0
	for _, v := range st.touched {
		if v.Revision() > revision {
			break
		}
		if v.Revision() < revision { // those at revision itself may be tombstones that the next compaction drops
			done++
		}
		st.trim(v.Name(), revision)
	}
	st.touched = slices.Clone(st.touched[done:])
	for i, v := range st.touched {
		st.touched[i] = v.TakeMoved()
	}
	return result{}
}

// trim drops the versions of a key that a compaction ends: all before the one that holds at revision, and that one
// too if it is a tombstone from before, of which no watch can still tell. What is kept is linked again: older views
// go on with all of it.
func (st *state) trim(key string, revision int64) {
	newest := st.items.Get(key)
	if newest == nil {
		return
	}
	holds := newest.UpTo(revision)
	if holds == nil {
		return
	}
	drop := holds.Prev()
	if holds.Tombstone() && holds.Revision() < revision {
		drop = holds
	}
	if drop == nil {
		return
	}
	for v := drop; v != nil; v = v.Prev() {
		st.bytes -= mvcc.VersionSize(v)
	}
	st.dirty.items = true
	if drop == newest {
		st.items.Remove(key)
		return
	}
	st.items.Set(newest.Without(drop, revision)) // the versions from revision on stay in touched
}

// history returns the changes of the revisions from from to to, all of which are known and not compacted: not more
// than limit revisions, unless that is 0.
func (v *view) history(from, to int64, limit int) []change {
	return changesOf(v.touchedSince(from), to, limit)
}

// touchedSince returns the versions from a revision on, which is not compacted, in the order in which they were made.
func (v *view) touchedSince(from int64) []*mvcc.Version {
	return v.touched[sort.Search(len(v.touched), func(i int) bool { return v.touched[i].Revision() >= from }):]
}

// changesOf is history for versions that are in the order in which they were made.
func changesOf(versions []*mvcc.Version, to int64, limit int) (changes []change) {
	changes = slices.Grow(changes, min(limit, len(versions)))
	for _, at := range versions {
		if at.Revision() > to {
			break
		}
		if n := len(changes); n == 0 || changes[n-1].revision != at.Revision() {
			if n > 0 && n == limit {
				break
			}
			changes = append(changes, change{revision: at.Revision()})
		}
		last := &changes[len(changes)-1]
		last.events = append(last.events, eventOf(at, mvcc.VersionSize(at)))
	}
	return changes
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
