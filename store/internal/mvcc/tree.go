package mvcc

import (
	"cmp"
	"encoding/binary"
	"strings"
	"sync/atomic"
	"unsafe"
)

// fan is how many entries a node of a tree has at most: so many that a node fills an allocation of 512 bytes.
const fan = 29

// Tree is a B-tree of keys, which gives out copies of itself at the price of a pointer. It has for each key its newest
// version. What copies share is copied before it is changed, with one exception: where a key exists, and a newer version
// of it takes the place of the last, all copies get that. Their readers go by revision, and find from there those that
// they are to see. Which keys exist does not change in a copy.
//
// All versions are in the leaves. A node knows what its keys begin with, and has the eight bytes after that in line, so
// that a search looks at about one key for each level, and mostly at none that it does not end at; and how many keys
// below it exist, so that those of a range are counted without a visit to each. One goroutine changes a tree; its copies
// are only read.
type Tree struct {
	root *node
	n    int
	age  uint64 // how often it was copied; nodes of this age are its own
}

// node is a leaf, or has children: then its keys are lower bounds of what each of them has.
//
// The prefix and the bounds are copies. They outlive the versions that they were taken from, whose keys would keep their values in memory.
type node struct {
	n      int
	inner  *inner
	prefix string // all keys begin with it
	live   int    // keys below that exist
	age    uint64
	heads  [fan]uint64
	newest [fan]*Version // other goroutines than the tree's get them with at
}

type inner struct {
	keys [fan]string
	kids [fan]*node
}

// Text returns the bytes of b, which must not change while it is used.
func Text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// head returns the first eight bytes as a number that has their order.
func head(key string) uint64 {
	if len(key) >= 8 {
		return binary.BigEndian.Uint64(unsafe.Slice(unsafe.StringData(key), 8))
	}
	var h uint64
	for i := range len(key) {
		h |= uint64(key[i]) << (56 - 8*i)
	}
	return h
}

func (nd *node) key(i int) string {
	if nd.inner != nil {
		return nd.inner.keys[i]
	}
	return nd.at(i).Name()
}

// at returns the newest version of a leaf's key.
func (nd *node) at(i int) *Version {
	return (*Version)(atomic.LoadPointer((*unsafe.Pointer)(unsafe.Pointer(&nd.newest[i]))))
}

// find returns the place of the first key that is not below key, and whether it is key.
func (nd *node) find(key string) (i int, is bool) {
	skip := len(nd.prefix)
	if len(key) < skip || key[:skip] != nd.prefix {
		if key < nd.prefix {
			return 0, false
		}
		return nd.n, false
	}
	h := head(key[skip:])
	lo, hi := 0, nd.n
	for lo < hi {
		if mid := (lo + hi) / 2; nd.heads[mid] < h {
			lo = mid + 1
		} else {
			hi = mid
		}
	}

	// Among equal heads the keys decide. They are elsewhere in memory, and there can be many, so this search is binary too.
	hi = lo
	for hi < nd.n && nd.heads[hi] == h {
		hi++
	}
	for lo < hi {
		mid := (lo + hi) / 2
		switch order := compareFrom(nd.key(mid), key, skip+8); {
		case order == 0:
			return mid, true
		case order < 0:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}

// compareFrom compares keys whose first n bytes are equal, if padded with zeros. It reads neither of them if one has no more than those.
func compareFrom(a, b string, n int) int {
	if len(a) <= n || len(b) <= n {
		return cmp.Compare(len(a), len(b))
	}
	return strings.Compare(a[n:], b[n:])
}

// child returns the place of the child that has key, if any has; what is below all bounds belongs to the first.
func (nd *node) child(key string) int {
	i, is := nd.find(key)
	if is {
		return i
	}
	return max(0, i-1)
}

// index finds out what the keys begin with. They are in order, so that the first and the last tell.
func (nd *node) index() {
	first, last := nd.key(0), nd.key(nd.n-1)
	same := 0
	for same < min(len(first), len(last)) && first[same] == last[same] {
		same++
	}
	if nd.prefix != first[:same] {
		nd.prefix = strings.Clone(first[:same])
	}
	for i := range nd.n {
		nd.heads[i] = head(nd.key(i)[same:])
	}
}

// weight returns how many existing keys a version, or a child, stands for.
func weight(v *Version, kid *node) int {
	switch {
	case kid != nil:
		return kid.live
	case v.Tombstone():
		return 0
	}
	return 1
}

func (nd *node) weight(i int) int {
	if nd.inner != nil {
		return nd.inner.kids[i].live
	}
	return weight(nd.at(i), nil)
}

// before returns how many existing keys the first i entries stand for.
func (nd *node) before(i int) (live int) {
	if nd.inner == nil && nd.live == nd.n {
		return i
	}
	for k := range i {
		live += nd.weight(k)
	}
	return live
}

// insert puts a version, or a child with its bound, into a node that is not full.
func (nd *node) insert(i int, key string, v *Version, kid *node) {
	copy(nd.heads[i+1:nd.n+1], nd.heads[i:nd.n])
	if nd.inner == nil {
		copy(nd.newest[i+1:nd.n+1], nd.newest[i:nd.n])
		nd.newest[i] = v
	} else {
		copy(nd.inner.keys[i+1:nd.n+1], nd.inner.keys[i:nd.n])
		copy(nd.inner.kids[i+1:nd.n+1], nd.inner.kids[i:nd.n])
		nd.inner.keys[i], nd.inner.kids[i] = strings.Clone(key), kid
	}
	nd.n++
	nd.live += weight(v, kid)
	if skip := len(nd.prefix); nd.n > 1 && len(key) >= skip && key[:skip] == nd.prefix {
		nd.heads[i] = head(key[skip:])
	} else {
		nd.index()
	}
}

func (nd *node) remove(i int) {
	last := nd.n - 1
	nd.live -= nd.weight(i)
	copy(nd.heads[i:last], nd.heads[i+1:nd.n])
	if nd.inner == nil {
		copy(nd.newest[i:last], nd.newest[i+1:nd.n])
		nd.newest[last] = nil
	} else {
		copy(nd.inner.keys[i:last], nd.inner.keys[i+1:nd.n])
		copy(nd.inner.kids[i:last], nd.inner.kids[i+1:nd.n])
		nd.inner.keys[last], nd.inner.kids[last] = "", nil
	}
	nd.n = last
}

// cut moves what is from i on to a new node.
func (nd *node) cut(i int, age uint64) *node {
	left := nd.before(i)
	right := &node{age: age, n: nd.n - i, live: nd.live - left}
	if nd.inner == nil {
		copy(right.newest[:], nd.newest[i:nd.n])
		clear(nd.newest[i:nd.n])
	} else {
		right.inner = &inner{}
		copy(right.inner.keys[:], nd.inner.keys[i:nd.n])
		copy(right.inner.kids[:], nd.inner.kids[i:nd.n])
		clear(nd.inner.keys[i:nd.n])
		clear(nd.inner.kids[i:nd.n])
	}
	nd.n, nd.live = i, left
	nd.index()
	right.index()
	return right
}

// own returns a node that may be changed.
func (t *Tree) own(nd *node) *node {
	if nd.age == t.age {
		return nd
	}
	mine := *nd
	mine.age = t.age
	if nd.inner != nil {
		kids := *nd.inner
		mine.inner = &kids
	}
	return &mine
}

// Size returns how many keys there are, deleted ones too.
func (t *Tree) Size() int { return t.n }

// Copied returns the tree as it is now.
func (t *Tree) Copied() Tree {
	now := *t
	t.age++
	return now
}

// Get returns the newest version of a key, nil if there is none.
func (t *Tree) Get(key string) *Version {
	nd := t.root
	if nd == nil {
		return nil
	}
	for nd.inner != nil {
		nd = nd.inner.kids[nd.child(key)]
	}
	if i, is := nd.find(key); is {
		return nd.at(i)
	}
	return nil
}

// below returns how many keys below key exist.
func (t *Tree) below(key string) (live int) {
	nd := t.root
	if nd == nil {
		return 0
	}
	for nd.inner != nil {
		i := nd.child(key)
		live += nd.before(i)
		nd = nd.inner.kids[i]
	}
	i, _ := nd.find(key)
	return live + nd.before(i)
}

// Count returns how many keys from from on and below to exist; to "" means that there is no end.
func (t *Tree) Count(from, to string) int {
	switch {
	case t.root == nil || to != "" && to <= from:
		return 0
	case to == "":
		return t.root.live - t.below(from)
	}
	return t.below(to) - t.below(from)
}

// Set puts a version in, in the place of one with the same key. Copies of the tree do not get it.
func (t *Tree) Set(v *Version) { t.set(v.Name(), false, func(*Version) *Version { return v }) }

// Append adds a version to a key. next gets the key's newest version, or nil, and returns one that follows it, at a revision above that
// of all copies of the tree. If the key exists before and after, no node is copied, and those copies may get the version too.
func (t *Tree) Append(key string, next func(last *Version) *Version) { t.set(key, true, next) }

func (t *Tree) set(key string, follows bool, next func(last *Version) *Version) {
	if t.root == nil {
		t.root = &node{age: t.age}
	}
	switch e := t.put(t.root, key, follows, true, next); {
	case e.right != nil:
		t.root = &node{age: t.age, inner: &inner{}}
		t.root.insert(0, e.node.key(0), nil, e.node)
		t.root.insert(1, e.right.key(0), nil, e.right)
	case e.node != nil:
		t.root = e.node
	}
}

// edit is what a put has done to a node.
type edit struct {
	node  *node // takes its place, and is the tree's own; nil if the parent need not change
	right *node // the second part, if it had to be divided
	live  int   // by how many the existing keys became more
}

// put is set below a node. It copies shared nodes on its way back, when it knows that they change. rightmost says that no other node of
// the level is on the right.
func (t *Tree) put(nd *node, key string, follows, rightmost bool, next func(last *Version) *Version) edit {
	if nd.inner == nil {
		return t.putInLeaf(nd, key, follows, rightmost, next)
	}
	i, is := nd.find(key)
	lowest := i == 0 && !is
	if !is && i > 0 {
		i--
	}
	e := t.put(nd.inner.kids[i], key, follows, rightmost && i == nd.n-1, next)
	if e.node == nil {
		return e
	}

	nd = t.own(nd)
	nd.inner.kids[i] = e.node
	nd.live += e.live
	if lowest {
		nd.inner.keys[0] = strings.Clone(key)
		nd.index()
	}
	if e.right == nil {
		t.spill(nd, i)
		return edit{node: nd, live: e.live}
	}
	nd.live -= e.right.live // which comes back with it
	return edit{node: nd, right: t.add(nd, i+1, e.right.key(0), nil, e.right, rightmost), live: e.live}
}

func (t *Tree) putInLeaf(nd *node, key string, follows, rightmost bool, next func(last *Version) *Version) edit {
	i, is := nd.find(key)
	if !is {
		v := next(nil)
		t.n++
		nd = t.own(nd)
		return edit{node: nd, right: t.add(nd, i, key, v, nil, rightmost), live: weight(v, nil)}
	}

	last := nd.newest[i]
	v := next(last)
	live := weight(v, nil) - weight(last, nil)
	if follows && live == 0 {
		// This is the only write to a shared node. Its readers find last again through v, and their counts stay true.
		atomic.StorePointer((*unsafe.Pointer)(unsafe.Pointer(&nd.newest[i])), unsafe.Pointer(v))
		return edit{}
	}
	nd = t.own(nd)
	nd.newest[i] = v
	nd.live += live
	return edit{node: nd, live: live}
}

// spill moves the first keys of child i to the child before, if it is a full leaf and that one has room for many. Otherwise keys that
// arrive in order, in the middle of the tree, would leave half of each leaf empty.
func (t *Tree) spill(nd *node, i int) {
	kids := &nd.inner.kids
	if kids[i].inner != nil || kids[i].n < fan {
		return
	}
	if i == 0 || kids[i-1].n > fan*2/3 {
		return
	}

	left, right := t.own(kids[i-1]), t.own(kids[i])
	moved := copy(left.newest[left.n:], right.newest[:]) // not all, since no leaf is empty
	live := right.before(moved)
	copy(right.newest[:], right.newest[moved:])
	clear(right.newest[fan-moved:])
	left.n, left.live = fan, left.live+live
	right.n, right.live = fan-moved, right.live-live
	left.index()
	right.index()

	kids[i-1], kids[i] = left, right
	nd.inner.keys[i] = strings.Clone(right.key(0))
	nd.index()
}

// add is insert that divides a full node: in the middle, or, since keys often come in order, behind the last one.
func (t *Tree) add(nd *node, i int, key string, v *Version, kid *node, rightmost bool) (right *node) {
	if nd.n < fan {
		nd.insert(i, key, v, kid)
		return nil
	}
	if rightmost && i == fan {
		right = &node{age: t.age}
		if nd.inner != nil {
			right.inner = &inner{}
		}
		right.insert(0, key, v, kid)
		return right
	}
	right = nd.cut(fan/2, t.age)
	if i > nd.n {
		right.insert(i-nd.n, key, v, kid)
	} else {
		nd.insert(i, key, v, kid)
	}
	return right
}

// Remove takes a key out, if it is there.
func (t *Tree) Remove(key string) {
	if t.Get(key) == nil {
		return
	}
	t.n--
	t.root = t.own(t.root)
	t.drop(t.root, key)
	for t.root.inner != nil && t.root.n == 1 {
		t.root = t.root.inner.kids[0]
	}
	if t.root.n == 0 {
		t.root = nil
	}
}

// drop is remove below a node that may be changed.
func (t *Tree) drop(nd *node, key string) {
	if nd.inner == nil {
		i, _ := nd.find(key)
		nd.remove(i)
		return
	}
	i := nd.child(key)
	kid := t.own(nd.inner.kids[i])
	nd.inner.kids[i] = kid
	live := kid.live
	t.drop(kid, key)
	nd.live -= live - kid.live
	switch {
	case kid.n == 0:
		nd.remove(i)
	case kid.n < fan/4 && i > 0:
		t.join(nd, i-1)
	case kid.n < fan/4 && i+1 < nd.n:
		t.join(nd, i)
	}
}

// join makes one of a child and the next one, if that leaves room in it.
func (t *Tree) join(nd *node, i int) {
	if nd.inner.kids[i].n+nd.inner.kids[i+1].n > fan*3/4 {
		return
	}
	left, right := t.own(nd.inner.kids[i]), nd.inner.kids[i+1]
	copy(left.newest[left.n:], right.newest[:right.n])
	if left.inner != nil {
		copy(left.inner.keys[left.n:], right.inner.keys[:right.n])
		copy(left.inner.kids[left.n:], right.inner.kids[:right.n])
	}
	left.n += right.n
	left.live += right.live
	left.index()
	nd.inner.kids[i] = left
	nd.live += right.live // which remove takes off
	nd.remove(i + 1)
}
