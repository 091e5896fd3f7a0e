package mvcc

// Descend calls visit for the newest versions of the keys below a key, from the highest, until it returns false. With "" it visits all.
func (t *Tree) Descend(below string, visit func(*Version) bool) {
	if t.root != nil {
		t.root.descend(below, visit)
	}
}

func (nd *node) descend(below string, visit func(*Version) bool) bool {
	end := nd.n
	if below != "" {
		end, _ = nd.find(below) // a child whose lower bound is not below it has no such key
	}

	for i := end - 1; i >= 0; i-- {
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
