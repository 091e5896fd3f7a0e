package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// A snapshot is the magic, a version byte, the body and the CRC-32C of all that. Numbers in the body are varints,
// byte strings carry their length. Version 1:
//
//	revision, compacted, cluster, applied, hash
//	number of leases, then per lease, by id: id, ttl in nanoseconds, renewals
//	number of items, then per item, by key: key, number of versions, then per version, oldest first:
//	  mod revision, sub, version (0 for a tombstone, which ends it), create revision, lease, value
//
// Version 2 goes on with the number of sessions, then per session, by id: id, low, used, number of what is done, and
// that. Version 3 goes on with the version of the formats in use, and the number of members that are known, then per
// member, by name: name, the version it can be with, number of client URLs, those, and a byte of its alarms. The next
// one, which only tests write, goes on with the number of leases.
const (
	snapshotMagic = "keelsnap"
	// maxSnapshotField bounds one key or value in a snapshot.
	maxSnapshotField = 1 << 30
)

type snapshotWriter struct {
	w       *bufio.Writer
	sum     hash.Hash32
	scratch [binary.MaxVarintLen64]byte
	err     error
}

func (w *snapshotWriter) write(p []byte) {
	if w.err == nil {
		w.sum.Write(p)
		_, w.err = w.w.Write(p)
	}
}

func (w *snapshotWriter) uint(n uint64) { w.write(w.scratch[:binary.PutUvarint(w.scratch[:], n)]) }
func (w *snapshotWriter) int(n int64)   { w.uint(uint64(n)) }
func (w *snapshotWriter) bytes(p []byte) {
	w.uint(uint64(len(p)))
	w.write(p)
}

// encode writes the view as a snapshot of what is stored: without sessions and members.
func (v *view) encode(out io.Writer) error {
	bare := *v
	bare.members = nil
	return bare.encodeWith(out, newSessions())
}

func (v *view) encodeWith(out io.Writer, sessions ordered.Tree[*session]) error {
	w := &snapshotWriter{w: bufio.NewWriterSize(out, 64<<10), sum: crc32.New(castagnoli)}
	w.write([]byte(snapshotMagic))
	w.write([]byte{snapshotFormat(v.version)})
	w.int(v.revision)
	w.int(v.compacted)
	w.uint(v.cluster)
	w.uint(v.applied)
	w.uint(v.hash)
	w.int(int64(v.leases.Len()))
	ordered.Ascend(v.leases, func(rec leaseRecord) bool {
		w.int(rec.id)
		w.int(int64(rec.ttl))
		w.uint(rec.renewals)
		return w.err == nil
	})
	w.int(int64(v.items.Size()))
	var versions []*mvcc.Version
	v.items.Ascend("", "", func(newest *mvcc.Version) bool {
		var kv KV
		kv.load(newest)
		w.bytes(kv.Key)
		versions = newest.UpTo(v.revision).AppendAfter(versions[:0], nil)
		w.int(int64(len(versions)))
		for _, ver := range versions {
			w.int(ver.Revision())
			w.int(int64(ver.Sub()))
			w.int(ver.Number())
			if ver.Tombstone() {
				continue
			}
			w.int(ver.Created())
			w.int(ver.Lease())
			w.bytes(ver.Value())
		}
		return w.err == nil
	})
	w.int(int64(sessions.Len()))
	ordered.Ascend(sessions, func(s *session) bool {
		w.uint(s.id)
		w.uint(s.low)
		w.uint(s.used)
		w.int(int64(len(s.done)))
		for _, seq := range s.done {
			w.uint(seq)
		}
		return w.err == nil
	})
	w.uint(v.version)
	w.int(int64(len(v.members)))
	for i := range v.members {
		w.write(v.members[i].encode(nil))
	}
	if v.version >= nextFormat {
		w.int(int64(v.leases.Len()))
	}
	sum := w.sum.Sum32()
	w.write(binary.BigEndian.AppendUint32(nil, sum))
	if w.err == nil {
		w.err = w.w.Flush()
	}
	return w.err
}

// snapshotReader reads a file in pieces, and sums up what it has taken of each at once. Its first error is final, and all
// that is read after it is zero.
type snapshotReader struct {
	in       io.Reader
	piece    []byte
	long     []byte // the last byte string that was larger than a piece
	at, end  int    // of the piece: what is next, and how much of it is filled
	sum      uint32
	unsummed int // where in the piece that begins which the sum lacks
	err      error
}

func newSnapshotReader(in io.Reader) *snapshotReader {
	return &snapshotReader{in: in, piece: make([]byte, 256<<10)}
}

func (r *snapshotReader) fail(err error) {
	if r.err != nil {
		return
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: snapshot ends too early", ErrCorrupt)
	}
	r.err = err
}

// checksum returns that of all that was read.
func (r *snapshotReader) checksum() uint32 {
	r.sum = crc32.Update(r.sum, castagnoli, r.piece[r.unsummed:r.at])
	r.unsummed = r.at
	return r.sum
}

// next returns what comes next, at least n bytes of it unless the file ends, and n is at most the size of a piece.
func (r *snapshotReader) next(n int) []byte {
	if r.end-r.at < n && r.err == nil {
		r.checksum()
		r.end = copy(r.piece, r.piece[r.at:r.end])
		r.at, r.unsummed = 0, 0
		more, err := io.ReadAtLeast(r.in, r.piece[r.end:], n-r.end)
		r.end += more
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			r.fail(err)
		}
	}
	return r.piece[r.at:r.end]
}

func (r *snapshotReader) uint() uint64 {
	next := r.next(binary.MaxVarintLen64)
	if r.err != nil {
		return 0
	}
	n, size := binary.Uvarint(next)
	switch {
	case size == 0:
		r.fail(io.ErrUnexpectedEOF)
	case size < 0:
		r.fail(fmt.Errorf("%w: snapshot holds a malformed number", ErrCorrupt))
	default:
		r.at += size
		return n
	}
	return 0
}

func (r *snapshotReader) byte() byte {
	var p [1]byte
	r.full(p[:])
	return p[0]
}

func (r *snapshotReader) int() int64 {
	n := int64(r.uint())
	if n < 0 {
		r.fail(fmt.Errorf("%w: snapshot holds a negative number", ErrCorrupt))
	}
	return n
}

// bytes reads a byte string, which is nil if it is empty. It is valid until the next read.
func (r *snapshotReader) bytes() []byte {
	n := r.int()
	if n > maxSnapshotField {
		r.fail(fmt.Errorf("%w: snapshot holds a field of %d bytes", ErrCorrupt, n))
	}
	if r.err != nil || n == 0 {
		return nil
	}
	if n <= int64(len(r.piece)) {
		return r.take(int(n))
	}

	// A length from a damaged file must not allocate more than the file has.
	r.long = r.long[:0]
	for len(r.long) < int(n) && r.err == nil {
		r.long = append(r.long, r.take(min(int(n)-len(r.long), len(r.piece)))...)
	}
	return r.long
}

// text reads a byte string into memory of its own.
func (r *snapshotReader) text() string { return string(r.bytes()) }

// take reads n bytes, at most a piece. They are valid until the next read, and nil after an error.
func (r *snapshotReader) take(n int) []byte {
	next := r.next(n)
	if len(next) < n {
		r.fail(io.ErrUnexpectedEOF)
	}
	if r.err != nil {
		return nil
	}
	r.at += n
	return next[:n]
}

// full fills p, which is not larger than a piece.
func (r *snapshotReader) full(p []byte) { copy(p, r.take(len(p))) }

// decodeSnapshot reads a snapshot into a new state and verifies it. supported is the newest version of the formats
// that may be read.
func decodeSnapshot(in io.Reader, supported uint64) (*state, error) {
	r := newSnapshotReader(in)
	head := make([]byte, len(snapshotMagic)+1)
	r.full(head)
	if r.err != nil {
		return nil, r.err
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: not a snapshot", ErrCorrupt)
	}
	format := head[len(snapshotMagic)]
	if newest := snapshotFormat(supported); format < 1 || format > newest {
		return nil, fmt.Errorf("%w: snapshot has form %d, this release reads up to %d", ErrVersion, format, newest)
	}
	st := newState()
	st.revision, st.compacted = r.int(), r.int()
	st.cluster, st.applied, st.hash = r.uint(), r.uint(), r.uint()
	if r.err == nil && (st.revision < firstRevision || st.compacted > st.revision) {
		r.fail(fmt.Errorf("%w: snapshot has revision %d and is compacted at %d", ErrCorrupt, st.revision, st.compacted))
	}
	r.leases(st)
	r.items(st)
	if format >= 2 {
		r.sessions(st)
	}
	if format >= 3 {
		st.version = r.uint()
		r.members(st)
	}
	if format >= snapshotFormat(nextFormat) && r.int() != int64(st.leases.Len()) {
		r.fail(fmt.Errorf("%w: snapshot has another number of leases", ErrCorrupt))
	}
	if r.err == nil && st.version > supported {
		r.fail(tooNew("the snapshot's cluster uses", st.version, supported))
	}
	want := r.checksum()
	var sum [4]byte
	r.full(sum[:])
	if r.err != nil {
		return nil, r.err
	}
	if got := binary.BigEndian.Uint32(sum[:]); got != want {
		return nil, fmt.Errorf("%w: snapshot has checksum %08x, its content %08x", ErrCorrupt, got, want)
	}
	st.touched = mvcc.Sorted(st.touched)
	return st, nil
}

func (r *snapshotReader) leases(st *state) {
	last := int64(-1)
	for n := r.int(); n > 0 && r.err == nil; n-- {
		rec := leaseRecord{id: r.int(), ttl: time.Duration(r.int()), renewals: r.uint()}
		if r.err == nil && rec.id <= last {
			r.fail(fmt.Errorf("%w: snapshot has lease %d after %d", ErrCorrupt, rec.id, last))
		}
		last = rec.id
		if r.err == nil {
			st.leases.ReplaceOrInsert(rec)
		}
	}
}

func (r *snapshotReader) sessions(st *state) {
	last := uint64(0)
	for n := r.int(); n > 0 && r.err == nil; n-- {
		s := &session{id: r.uint(), low: r.uint(), used: r.uint()}
		if r.err == nil && s.id <= last {
			r.fail(fmt.Errorf("%w: snapshot has session %d after %d", ErrCorrupt, s.id, last))
		}
		last = s.id
		for i := r.int(); i > 0 && r.err == nil; i-- {
			seq := r.uint()
			if r.err == nil && (seq < s.low || len(s.done) > 0 && seq <= s.done[len(s.done)-1]) {
				r.fail(fmt.Errorf("%w: snapshot has number %d of session %d out of order", ErrCorrupt, seq, s.id))
			}
			s.done = append(s.done, seq)
		}
		if r.err == nil {
			st.sessions.ReplaceOrInsert(s)
		}
	}
}

func (r *snapshotReader) members(st *state) {
	last := ""
	for n := r.int(); n > 0 && r.err == nil; n-- {
		a := attributes{name: r.text(), version: r.uint()}
		for i := r.int(); i > 0 && r.err == nil; i-- {
			a.urls = append(a.urls, r.text())
		}
		a.alarms = AlarmKind(r.byte())
		if r.err == nil && a.name <= last && len(st.members) > 0 {
			r.fail(fmt.Errorf("%w: snapshot has member %q after %q", ErrCorrupt, a.name, last))
		}
		last = a.name
		st.members = append(st.members, a)
	}
}

func (r *snapshotReader) items(st *state) {
	var key []byte
	last := ""
	for n := r.int(); n > 0 && r.err == nil; n-- {
		key = append(key[:0], r.bytes()...)
		if r.err == nil && mvcc.Text(key) <= last {
			r.fail(fmt.Errorf("%w: snapshot has key %q after %q", ErrCorrupt, key, last))
		}
		newest := r.versions(st, key)
		if r.err != nil {
			return
		}

		last = newest.Name()
		st.items.Set(newest)
		if !newest.Tombstone() {
			st.keys++
			st.live += mvcc.VersionSize(newest)
			if newest.Lease() != 0 {
				st.attached.ReplaceOrInsert(attachment{newest.Lease(), newest.Name()})
			}
		}
	}
}

// versions reads the versions of a key, and returns the newest.
func (r *snapshotReader) versions(st *state, key []byte) (newest *mvcc.Version) {
	count := r.int()
	if count == 0 {
		r.fail(fmt.Errorf("%w: snapshot has no version of key %q", ErrCorrupt, key))
	}

	for revision := int64(0); count > 0 && r.err == nil; count-- {
		kv := mvcc.KV{Key: key, ModRevision: r.int()}
		sub := int32(r.int())
		if kv.Version = r.int(); kv.Version != 0 {
			kv.CreateRevision, kv.Lease, kv.Value = r.int(), r.int(), r.bytes()
		}
		if kv.ModRevision <= revision || kv.ModRevision > st.revision {
			r.fail(fmt.Errorf("%w: snapshot has revision %d of key %q after %d", ErrCorrupt, kv.ModRevision, key, revision))
		}

		newest, revision = mvcc.New(&kv, sub, newest), kv.ModRevision
		st.bytes += mvcc.VersionSize(newest)
		if revision >= st.compacted {
			st.touched = append(st.touched, newest)
		}
	}
	return newest
}

// restore reads a snapshot as the beginning of a new store: the newest versions only, at a revision far above.
func (s *Store) restore(in io.Reader) (*state, error) {
	st, err := decodeSnapshot(in, s.cfg.supported())
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	s.restored.Store(st.revision)
	if err := st.renew(); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return st, nil
}
