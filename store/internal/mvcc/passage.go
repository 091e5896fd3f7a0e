package mvcc

// Visits returns how many keys in [from, to) an ascending scan has to visit, including deleted ones. An empty to means no upper bound. With
// a limit, the scan ends at the first existing key beyond that limit. It counts no further than most.
func (t *Tree) Visits(from, to string, limit, most int64) int64 {
	if t.root == nil {
		return 0
	}
	w := passage{from: from, to: to, limit: limit, most: most}
	t.root.pass(&w)
	return w.items
}

// passage is an ascending scan that visits leaves rather than their items. Up to most, its count does not depend on how the items are
// spread over leaves, which differs on a member that was restored.
type passage struct {
	from, to string
	limit    int64 // of existing keys; 0 means none
	most     int64 // items
	items    int64
	live     int64
}

// pass reports whether the scan continues after the node.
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
