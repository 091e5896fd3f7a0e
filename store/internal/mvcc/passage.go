package mvcc

// Visits returns how many keys from from on and below to an ascent has to look at, those too that are deleted; to "" means
// that there is no end. With a limit it ends at the first existing key that is too many, and it counts no further than most.
func (t *Tree) Visits(from, to string, limit, most int64) int64 {
	if t.root == nil {
		return 0
	}
	w := passage{from: from, to: to, limit: limit, most: most}
	t.root.pass(&w)
	return w.items
}

// passage is an ascent that looks at leaves, and not at the items in them. What it counts does not depend on how the
// items are spread over leaves, which is another way in a member that was restored; but for what is more than most.
type passage struct {
	from, to string
	limit    int64 // of existing keys; 0 means none
	most     int64 // items
	items    int64
	live     int64
}

// pass reports whether the ascent goes on behind the node.
func (nd *node) pass(w *passage) bool {
	if nd.inner == nil {
		first, _ := nd.find(w.from)
		last := nd.n
		if w.to != "" {
			last, _ = nd.find(w.to)
		}
		if first >= last {
			return last == nd.n
		}
		if live := int64(nd.before(last) - nd.before(first)); w.limit == 0 || w.live+live <= w.limit {
			w.items += int64(last - first)
			w.live += live
			return last == nd.n && w.items <= w.most
		}
		for i := first; w.live <= w.limit; i++ {
			w.items++
			w.live += int64(nd.weight(i))
		}
		return false
	}
	for i := nd.child(w.from); i < nd.n; i++ {
		if (w.to != "" && nd.inner.keys[i] >= w.to) || !nd.inner.kids[i].pass(w) {
			return false
		}
	}
	return true
}
