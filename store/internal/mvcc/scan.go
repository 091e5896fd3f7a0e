package mvcc

// Ascend calls visit for the newest versions of the keys in [from, to), in order, until it returns false. An empty to means no upper bound.
func (t *Tree) Ascend(from, to string, visit func(*Version) bool) {
	if t.root != nil {
		t.root.ascend(from, to, visit)
	}
}

func (nd *node) ascend(from, to string, visit func(*Version) bool) bool {
	end := nd.countBelow(to)
	if nd.inner == nil {
		for i, _ := nd.find(from); i < end; i++ {
			if !visit(nd.at(i)) {
				return false
			}
		}
		return true
	}

	for i := nd.child(from); i < end; i++ {
		if !nd.inner.kids[i].ascend(from, to, visit) {
			return false
		}
	}
	return true
}

// Descend calls visit for the newest versions of the keys below a key, from the highest, until it returns false. With "" it visits all.
func (t *Tree) Descend(below string, visit func(*Version) bool) {
	if t.root != nil {
		t.root.descend(below, visit)
	}
}

func (nd *node) descend(below string, visit func(*Version) bool) bool {
	for i := nd.countBelow(below) - 1; i >= 0; i-- {
		var proceeds bool
		if nd.inner == nil {
			proceeds = visit(nd.at(i))
		} else {
			proceeds = nd.inner.kids[i].descend(below, visit)
		}
		if !proceeds {
			return false
		}
	}
	return true
}

// countBelow returns how many of the node's keys are below a key, or all for "". A child whose lower bound is not below it has no such key.
func (nd *node) countBelow(key string) int {
	if key == "" {
		return nd.n
	}
	n, _ := nd.find(key)
	return n
}
