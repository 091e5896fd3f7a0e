package apiserver

import (
	"cmp"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/watch"
)

// index holds the entries of a cache's tree, sorted by the kind's indexed field and then by key. It is nil if there is no such field.
type index struct {
	value func(kind.Instance) string
	tree  ordered.Tree[indexItem]
}

type indexItem struct {
	value string
	entry *entry
}

func indexedField(k *kind.Kind) string { return cmp.Or(k.IndexedField, "spec.nodeName") }

func newIndex(k *kind.Kind) *index {
	value := k.Fields[indexedField(k)]
	if value == nil {
		return nil
	}
	return &index{value, ordered.New(treeDegree, func(a, b indexItem) bool {
		if order := strings.Compare(a.value, b.value); order != 0 {
			return order < 0
		}
		return byKey(a.entry, b.entry)
	})}
}

// replace records a change of one object. Either side may be nil.
func (x *index) replace(old, now *entry) {
	if x == nil {
		return
	}
	if now != nil {
		if _, sameValue := x.tree.ReplaceOrInsert(indexItem{x.value(now.obj), now}); sameValue {
			return
		}
	}
	if old != nil {
		x.tree.Delete(indexItem{x.value(old.obj), old})
	}
}

func (x *index) clone() *index {
	if x == nil {
		return nil
	}
	return &index{x.value, ordered.Clone(x.tree)}
}

// terms returns the values of the indexed field whose watches an event concerns.
func (c *cache) terms(e watch.Event[change]) []string {
	name := indexedField(c.kind)
	var out []string
	for _, side := range []*entry{e.Value.old, e.Value.now} {
		if side != nil {
			out = append(out, name+"="+c.kind.Fields[name](side.obj))
		}
	}
	return out
}

// indexed returns the selector's requirement that the index can serve, or nil.
func (c *call) indexed(sel *selector) *requirement {
	if c.kind.Hub != nil && c.kind.Custom != nil { // A conversion webhook may change the value.
		return nil
	}
	for i := range sel.fields {
		if r := &sel.fields[i]; r.equal && r.field == indexedField(c.cache.kind) && c.cache.kind.Fields[r.field] != nil {
			return r
		}
	}
	return nil
}

// candidates is view.ascend over the call's scope, without the entries that the name or the index rules out.
func (c *call) candidates(v view, sel *selector, from string, visit func(*entry) bool) {
	if key := sel.onlyKey(c); key != "" {
		if e, ok := v.tree.Get(&entry{key: key}); ok && key >= from {
			visit(e)
		}
		return
	}
	scope, r := c.cache.scope(c.req.Namespace), c.indexed(sel)
	if r == nil || v.index == nil {
		v.ascend(scope, from, visit)
		return
	}
	ordered.AscendFrom(v.index.tree, indexItem{r.value, &entry{key: max(scope, from)}}, func(item indexItem) bool {
		return item.value == r.value && strings.HasPrefix(item.entry.key, scope) && visit(item.entry)
	})
}
