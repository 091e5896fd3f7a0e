package store

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/iotest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
)

// stateModel is a list of all writes since the beginning, of which a compaction removes none. A deletion has Version 0.
type stateModel []KV

// at returns the keys that exist at a revision, in order.
func (m stateModel) at(revision int64) (kvs []KV) {
	newest := map[string]KV{}
	for _, kv := range m {
		if kv.ModRevision <= revision {
			newest[string(kv.Key)] = kv
		}
	}
	for _, key := range slices.Sorted(maps.Keys(newest)) {
		if kv := newest[key]; kv.Version > 0 {
			kvs = append(kvs, kv)
		}
	}
	return kvs
}

// before returns the key's version before write i, or nil if it did not exist.
func (m stateModel) before(i int, key []byte) *KV {
	for _, kv := range slices.Backward(m[:i]) {
		switch {
		case !bytes.Equal(kv.Key, key):
		case kv.Version == 0:
			return nil
		default:
			return &kv
		}
	}
	return nil
}

func (m stateModel) put(put *PutRequest, revision int64) stateModel {
	kv := KV{Key: put.Key, Value: put.Value, CreateRevision: revision, ModRevision: revision, Version: 1, Lease: put.Lease}
	if prev := m.before(len(m), put.Key); prev != nil {
		kv.CreateRevision, kv.Version = prev.CreateRevision, prev.Version+1
	}
	return append(m, kv)
}

func (m stateModel) delete(revision int64, matches func(KV) bool) stateModel {
	for _, kv := range m.at(revision) {
		if matches(kv) {
			m = append(m, KV{Key: kv.Key, ModRevision: revision})
		}
	}
	return m
}

// check compares all that a view has with the model.
func (m stateModel) check(t *testing.T, v *view) {
	t.Helper()
	for _, revision := range []int64{max(1, v.compacted), (v.compacted + v.revision + 1) / 2, v.revision} {
		got := v.rangeAt(&RangeRequest{Key: []byte{0}, End: []byte{0}, Revision: revision})
		require.Equal(t, m.at(revision), append([]KV(nil), got.KVs...), "at %d", revision)
		require.Len(t, got.KVs, int(got.Count))
	}

	size := func(kv KV) int64 { return int64(len(kv.Key) + len(kv.Value) + 160) }
	var live, all int64
	for _, kv := range m.at(v.revision) {
		live += size(kv)
	}
	for _, kv := range m.at(v.compacted) {
		if kv.ModRevision < v.compacted {
			all += size(kv)
		}
	}
	var want, got []Event
	for i, kv := range m {
		if kv.ModRevision < v.compacted || kv.ModRevision > v.revision {
			continue
		}
		all += size(kv)
		event := Event{Type: EventPut, KV: &kv}
		if kv.Version == 0 {
			event.Type = EventDelete
		}
		if kv.ModRevision > v.compacted {
			event.PrevKV = m.before(i, kv.Key)
		}
		want = append(want, event)
	}
	for _, c := range v.history(v.compacted, v.revision, 0) {
		for _, e := range c.events {
			got = append(got, e.Value)
		}
	}
	require.Equal(t, want, got)
	require.Equal(t, live, v.live)
	require.Equal(t, all, v.bytes)
}

// modelRun applies random commands to a state and its model. Keys move between all forms that package mvcc has for a version.
type modelRun struct {
	t      *testing.T
	random *rand.Rand
	state  *state
	model  stateModel
}

func (r *modelRun) key() []byte {
	n := r.random.IntN(300)
	return fmt.Appendf(nil, "/%s/%03d", bytes.Repeat([]byte("p"), []int{0, 20, 20, 300}[n%4]), n)
}

func (r *modelRun) put(key []byte) *PutRequest {
	put := &PutRequest{Key: key, Lease: []int64{0, 0, 0, 1}[r.random.IntN(4)]}
	for range []int{0, 1, 40, 40, 300, 1980 + r.random.IntN(50)}[r.random.IntN(6)] {
		put.Value = append(put.Value, byte(r.random.Uint32()))
	}
	r.model = r.model.put(put, r.state.revision+1)
	return put
}

// apply overwrites the encoded command afterwards, as Raft's buffers may be.
func (r *modelRun) apply(cmd command) {
	encoded := cmd.encode(nil)
	require.NoError(r.t, cmd.decodeInto(encoded))
	r.state.mix(encoded)
	require.NoError(r.t, r.state.apply(&cmd, 1).err)
	r.state.mixEffect()
	r.state.drain()
	clear(encoded)
}

func (r *modelRun) step() {
	st := r.state
	switch n := r.random.IntN(100); {
	case n < 3 && st.revision > st.compacted:
		r.apply(command{kind: commandCompact, revision: st.compacted + 1 + r.random.Int64N(st.revision-st.compacted)})
	case n < 4:
		r.model = r.model.delete(st.revision+1, func(kv KV) bool { return kv.Lease == 1 })
		r.apply(command{kind: commandRevoke, lease: 1})
		r.apply(command{kind: commandGrant, lease: 1, ttl: time.Hour})
	case n < 12:
		prefix := r.key()
		prefix = prefix[:len(prefix)-1]
		r.model = r.model.delete(st.revision+1, func(kv KV) bool { return bytes.HasPrefix(kv.Key, prefix) })
		r.apply(command{kind: commandTxn, txn: &Txn{Then: []Op{{Delete: &DeleteRequest{Key: prefix, End: PrefixEnd(prefix)}}}}})
	default:
		ops := []Op{{Put: r.put(r.key())}}
		if key := r.key(); n < 40 && !bytes.Equal(key, ops[0].Put.Key) {
			ops = append(ops, Op{Put: r.put(key)})
		}
		r.apply(command{kind: commandTxn, txn: &Txn{Then: ops}})
	}
}

func newModelRun(t *testing.T, seed uint64) *modelRun {
	r := &modelRun{t: t, random: rand.New(rand.NewPCG(seed, 3)), state: newState()}
	r.apply(command{kind: commandGrant, lease: 1, ttl: time.Hour})
	return r
}

// TestStateAgainstModel checks old views only at the end, after the state has changed all that they could share with it.
func TestStateAgainstModel(t *testing.T) {
	// The digests are of the snapshots that release 896201d6 writes, which include its hash of each command's effect.
	for seed, digest := range []string{"0e4576a4eb0c18a7", "544318a2088fe683", "06b441e0e3e12071"} {
		r := newModelRun(t, uint64(seed))
		var views []*view
		snapshots := sha256.New()
		for i := range 1200 {
			r.step()
			v := r.state.snapshot()
			if i%100 == 0 {
				views = append(views, v)
			}
			if i%400 == 399 {
				var file bytes.Buffer
				require.NoError(t, v.encode(&file))
				snapshots.Write(file.Bytes())
				var err error
				r.state, err = decodeSnapshot(&file, formatVersion)
				require.NoError(t, err)
			}
		}

		for _, v := range append(views, r.state.snapshot()) {
			r.model.check(t, v)
		}
		require.Equal(t, digest, fmt.Sprintf("%.8x", snapshots.Sum(nil)))
	}
}

// TestCompactionFreesValues follows the memory of each value. Only those of keys that exist may survive a full compaction.
func TestCompactionFreesValues(t *testing.T) {
	r := newModelRun(t, 0)
	values := map[weak.Pointer[byte]]bool{}
	note := func() {
		for _, kv := range r.state.rangeAt(&RangeRequest{Key: []byte{0}, End: []byte{0}}).KVs {
			if len(kv.Value) >= 16 { // the runtime combines smaller allocations
				values[weak.Make(&kv.Value[0])] = true
			}
		}
	}
	for i := range 1200 {
		if r.step(); i%10 == 0 {
			note()
		}
	}
	r.apply(command{kind: commandCompact, revision: r.state.revision})

	all := values
	values = map[weak.Pointer[byte]]bool{}
	note()
	require.Greater(t, len(all), 2*len(values))
	runtime.GC()
	for value := range all {
		require.Equal(t, values[value], value.Value() != nil)
	}
	runtime.KeepAlive(r)
}

// TestSnapshotInSmallReads has the reader refill its buffer at every field, which overwrites what it has lent before.
func TestSnapshotInSmallReads(t *testing.T) {
	r := newModelRun(t, 0)
	for range 50 {
		r.step()
	}
	long := &PutRequest{Key: []byte("long"), Value: bytes.Repeat([]byte("abcdefg"), 80_000)}
	r.model = r.model.put(long, r.state.revision+1)
	r.apply(command{kind: commandTxn, txn: &Txn{Then: []Op{{Put: long}}}})
	r.state.members = []attributes{{name: "a", version: 1, urls: []string{"one", "two"}}, {name: "b", version: 2}}

	var file bytes.Buffer
	require.NoError(t, r.state.snapshot().encodeWith(&file, newSessions()))
	st, err := decodeSnapshot(iotest.OneByteReader(&file), formatVersion)
	require.NoError(t, err)
	require.Equal(t, r.state.members, st.members)
	r.model.check(t, st.snapshot())
}
