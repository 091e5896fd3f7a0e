package mvcc

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// treeModel is a sorted list.
type treeModel []*Version

func (m treeModel) find(key string) (int, bool) {
	return slices.BinarySearchFunc(m, key, func(v *Version, key string) int {
		switch {
		case v.Name() < key:
			return -1
		case v.Name() > key:
			return 1
		}
		return 0
	})
}

func (m treeModel) set(v *Version) treeModel {
	i, found := m.find(v.Name())
	m = slices.Clone(m)
	if found {
		m[i] = v
		return m
	}
	return slices.Insert(m, i, v)
}

// upTo returns what there was at a revision.
func (m treeModel) upTo(revision int64) treeModel {
	old := slices.Clone(m)
	for i := range old {
		old[i] = old[i].UpTo(revision)
	}
	return old
}

func (m treeModel) remove(key string) treeModel {
	if i, found := m.find(key); found {
		return slices.Delete(slices.Clone(m), i, i+1)
	}
	return m
}

// live counts those that exist.
func (m treeModel) live() (n int) {
	for _, v := range m {
		if !v.Tombstone() {
			n++
		}
	}
	return n
}

func treeVersions(t *Tree, from, to string) (all treeModel) {
	t.Ascend(from, to, func(v *Version) bool {
		all = append(all, v)
		return true
	})
	return all
}

// versionsBelow returns what Descend visits, in ascending order.
func versionsBelow(t *Tree, key string) (all treeModel) {
	t.Descend(key, func(v *Version) bool {
		all = append(all, v)
		return true
	})
	slices.Reverse(all)
	return all
}

// checkTree compares a tree, as it was at a revision, with its model.
func checkTree(t *testing.T, tr *Tree, revision int64, m treeModel, probes []string) {
	t.Helper()
	require.Equal(t, len(m), tr.n)
	require.True(t, slices.Equal(m, treeVersions(tr, "", "").upTo(revision)))
	require.True(t, slices.Equal(m, versionsBelow(tr, "").upTo(revision)))
	require.Equal(t, m.live(), tr.Count("", ""))
	for p, key := range probes {
		i, found := m.find(key)
		if found {
			require.Same(t, m[i], tr.Get(key).UpTo(revision), "%q", key)
		} else {
			require.Nil(t, tr.Get(key), "%q", key)
		}
		require.True(t, slices.Equal(m[i:], treeVersions(tr, key, "").upTo(revision)), "from %q", key)
		if key != "" {
			require.True(t, slices.Equal(m[:i], versionsBelow(tr, key).upTo(revision)), "below %q", key)
		}
		require.Equal(t, m[i:].live(), tr.Count(key, ""), "from %q", key)
		end := probes[(p+7)%len(probes)]
		j, _ := m.find(end)
		if end != "" {
			require.Equal(t, m[i:max(i, j)].live(), tr.Count(key, end), "from %q to %q", key, end)
			require.True(t, slices.Equal(m[i:max(i, j)], treeVersions(tr, key, end).upTo(revision)), "from %q to %q", key, end)
		}
	}
}

// runTree does what ops say, on a tree and its model, and compares them and the copies made on the way, as they were.
func runTree(t *testing.T, ops []byte, keys []string) {
	var tr Tree
	var m treeModel
	type copied struct {
		tree     Tree
		revision int64
		model    treeModel
	}
	var copies []copied
	for i := 0; i+2 < len(ops); i += 3 {
		key := keys[(int(ops[i+1])<<8|int(ops[i+2]))%len(keys)]
		switch op := ops[i] % 16; {
		case op == 0:
			copies = append(copies, copied{tr.Copied(), int64(i), m})
		case op < 6:
			tr.Remove(key)
			m = m.remove(key)
		default:
			v := New(&KV{Key: []byte(key), Version: int64(ops[i] >> 7), ModRevision: int64(i)}, 0, nil)
			if op == 6 {
				v = v.Follow(tr.Get(key))
				tr.Set(v)
			} else {
				tr.Append(key, func(last *Version) *Version {
					_, found := m.find(key)
					require.Equal(t, found, last != nil, "%q", key)
					v = v.Follow(last)
					return v
				})
			}
			m = m.set(v)
		}
	}
	checkTree(t, &tr, math.MaxInt64, m, keys)
	for i := range copies {
		checkTree(t, &copies[i].tree, copies[i].revision, copies[i].model, keys[:1])
	}
}

// treeKeys are of many forms: those of which one is the beginning of another, that end in zeros, that have long
// beginnings in common, and that have none.
func treeKeys(random *rand.Rand) (keys []string) {
	for range 300 {
		prefix := []string{"", "/", "/registry/", "/registry/pods/default/", "\x00", "\xff\xff"}[random.IntN(6)]
		switch random.IntN(4) {
		case 0:
			keys = append(keys, prefix+string(make([]byte, random.IntN(12))))
		case 1:
			keys = append(keys, fmt.Sprintf("%s%06d", prefix, random.IntN(1000)))
		case 2:
			key := make([]byte, random.IntN(20))
			for i := range key {
				key[i] = "\x00a\xff"[random.IntN(3)]
			}
			keys = append(keys, prefix+string(key))
		default:
			keys = append(keys, prefix+"a"[:random.IntN(2)])
		}
	}
	return keys
}

func TestTree(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		keys := treeKeys(random)
		ops := make([]byte, 3*random.IntN(2000))
		for i := range ops {
			ops[i] = byte(random.UintN(256))
		}
		runTree(t, ops, keys)
	}
}

// TestTreeInOrder fills the leaves of keys that come in order, and takes them all out again.
func TestTreeInOrder(t *testing.T) {
	for _, down := range []bool{false, true} {
		var tr Tree
		const n = 5000
		for i := range n {
			if down {
				i = n - i
			}
			tr.Set(New(&KV{Key: fmt.Appendf(nil, "/k/%08d", i), Version: int64(i % 3)}, 0, nil))
		}
		all := treeVersions(&tr, "", "")
		require.Len(t, all, n)
		if leaves, _ := countNodes(tr.root); !down {
			require.Equal(t, (n+fan-1)/fan, leaves)
		}
		live := all.live()
		require.Equal(t, live, tr.Count("", ""))
		before := tr.Copied()
		for i, v := range all {
			require.Same(t, v, tr.Get(v.Name()))
			tr.Remove(v.Name())
			require.Nil(t, tr.Get(v.Name()))
			require.Equal(t, n-i-1, tr.n)
			require.Equal(t, live-all[:i+1].live(), tr.Count("", ""))
		}
		require.Nil(t, tr.root)
		require.True(t, slices.Equal(all, treeVersions(&before, "", "")))
	}
}

// TestTreeFillsLeaves puts keys in order before a key that exists, as most prefixes of a store get them.
func TestTreeFillsLeaves(t *testing.T) {
	var tr Tree
	tr.Set(New(&KV{Key: []byte("/z"), Version: 1}, 0, nil))
	const n = 5000
	for i := range n {
		tr.Set(New(&KV{Key: fmt.Appendf(nil, "/k/%08d", i), Version: int64(i % 3)}, 0, nil))
	}

	leaves, _ := countNodes(tr.root)
	require.Less(t, leaves, n/fan*11/10)
	all := treeVersions(&tr, "", "")
	for i, v := range all {
		require.Same(t, v, tr.Get(v.Name()))
		if i%50 == 0 {
			require.Equal(t, all[i:].live(), tr.Count(v.Name(), ""))
		}
	}
}

func countNodes(nd *node) (leaves, inner int) {
	if nd.inner == nil {
		return 1, 0
	}
	for _, kid := range nd.inner.kids[:nd.n] {
		l, i := countNodes(kid)
		leaves, inner = leaves+l, inner+i
	}
	return leaves, inner + 1
}

func FuzzTree(f *testing.F) {
	f.Add([]byte{9, 0, 0, 9, 0, 1, 0, 0, 0, 1, 0, 0}, uint64(1))
	f.Fuzz(func(t *testing.T, ops []byte, seed uint64) {
		runTree(t, ops, treeKeys(rand.New(rand.NewPCG(seed, 0))))
	})
}
