package apiserver

import (
	"cmp"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/watch"
)

// index holds the entries of a cache's tree in further orders. It is nil if the kind has no indexed field.
type index struct {
	byField sorting
	byLabel sorting // of the objects that have a value for the indexed label
}

// sorting holds entries, sorted by a value and then by key.
type sorting struct {
	value  func(kind.Instance) string
	sparse bool // it leaves out the empty value
	tree   ordered.Tree[indexItem]
}

type indexItem struct {
	value string
	entry *entry
}

func indexedField(k *kind.Kind) string { return cmp.Or(k.IndexedField, "spec.nodeName") }

// indexedLabel returns the label that the cache's index has, or "".
func (c *cache) indexedLabel() string {
	if c.kind.IndexedField == "" {
		return ""
	}
	return private.Of(&c.server.cfg).IndexedLabel
}

func (c *cache) newIndex() *index {
	field, label := c.kind.Fields[indexedField(c.kind)], c.indexedLabel()
	if field == nil {
		return nil
	}

	less := func(a, b indexItem) bool {
		if order := strings.Compare(a.value, b.value); order != 0 {
			return order < 0
		}
		return byKey(a.entry, b.entry)
	}
	labelValue := func(obj kind.Instance) string { return obj.GetLabels()[label] } // no label has the empty key
	return &index{
		byField: sorting{value: field, tree: ordered.New(treeDegree, less)},
		byLabel: sorting{value: labelValue, sparse: true, tree: ordered.New(treeDegree, less)},
	}
}

// replace records a change of one object. Either side may be nil.
func (x *index) replace(old, now *entry) {
	if x != nil {
		x.byField.replace(old, now)
		x.byLabel.replace(old, now)
	}
}

func (s *sorting) replace(old, now *entry) {
	if item, belongs := s.itemOf(now); belongs {
		if _, sameValue := s.tree.ReplaceOrInsert(item); sameValue {
			return
		}
	}
	if item, belongs := s.itemOf(old); belongs {
		s.tree.Delete(item)
	}
}

func (s *sorting) itemOf(e *entry) (_ indexItem, belongs bool) {
	if e == nil {
		return indexItem{}, false
	}
	value := s.value(e.obj)
	return indexItem{value: value, entry: e}, value != "" || !s.sparse
}

// ascend is view.ascend for the entries that have a value.
func (s *sorting) ascend(value, prefix, from string, visit func(*entry) bool) {
	ordered.AscendFrom(s.tree, indexItem{value: value, entry: &entry{key: max(prefix, from)}}, func(item indexItem) bool {
		return item.value == value && strings.HasPrefix(item.entry.key, prefix) && visit(item.entry)
	})
}

func (x *index) clone() *index {
	if x == nil {
		return nil
	}
	clone := *x
	clone.byField.tree, clone.byLabel.tree = ordered.Clone(x.byField.tree), ordered.Clone(x.byLabel.tree)
	return &clone
}

// terms returns the values of the indexed field and label whose watches an event concerns.
func (c *cache) terms(e watch.Event[change]) []string {
	name, label := indexedField(c.kind), c.indexedLabel()
	var out []string
	for _, side := range []*entry{e.Value.old, e.Value.now} {
		if side == nil {
			continue
		}
		out = append(out, name+"="+c.kind.Fields[name](side.obj))
		if value := side.obj.GetLabels()[label]; value != "" {
			out = append(out, labelTerm(value))
		}
	}
	return out
}

// labelTerm differs from the term of any field, which begins with the field's name.
func labelTerm(value string) string { return "=" + value }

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

// labeled returns the one value of the indexed label that the selector allows, or "" if the index cannot serve it.
func (c *call) labeled(sel *selector) string {
	label := c.cache.indexedLabel()
	if label == "" || sel.labels == nil || c.kind.Hub != nil { // A conversion may change the labels.
		return ""
	}
	value, _ := sel.labels.RequiresExactMatch(label)
	return value
}

// candidates is view.ascend over the call's scope, without the entries that the name or the index rules out.
func (c *call) candidates(v view, sel *selector, from string, visit func(*entry) bool) {
	if key := sel.onlyKey(c); key != "" {
		if e, ok := v.tree.Get(&entry{key: key}); ok && key >= from {
			visit(e)
		}
		return
	}

	scope, field, label := c.cache.scope(c.req.Namespace), c.indexed(sel), c.labeled(sel)
	switch {
	case v.index != nil && field != nil:
		v.index.byField.ascend(field.value, scope, from, visit)
	case v.index != nil && label != "":
		v.index.byLabel.ascend(label, scope, from, visit)
	default:
		v.ascend(scope, from, visit)
	}
}
