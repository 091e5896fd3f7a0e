package openapi

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kube-openapi/pkg/spec3"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const deleteOptions = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"

// layout divides the v2 document into parts, of which no two have a path or a definition in common. It is immutable.
type layout struct {
	kinds []*kind.Kind

	typed  []*kind.Kind // the kinds that are not custom resources
	base   *part        // of typed, with all definitions that custom resources refer to
	custom map[*kind.Kind]*part
	rest   *part // the parts that depend on all kinds: DeleteOptions, and the discovery paths that base lacks

	merged *mergedPart // shared with all following layouts
}

// follow returns the layout of other kinds, with the parts of l that they don't change.
func (l *layout) follow(kinds, reviews []*kind.Kind) *layout {
	next := &layout{kinds: kinds, base: l.base, custom: make(map[*kind.Kind]*part, len(l.custom)+1), merged: l.merged}
	for _, k := range kinds {
		switch p := l.custom[k]; {
		case p != nil:
			next.custom[k] = p
		case isCustom(k):
			next.custom[k] = customPart(k)
		default:
			next.typed = append(next.typed, k)
		}
	}
	if next.base == nil || !slices.Equal(next.typed, l.typed) {
		next.base = basePart(next.typed, reviews)
	}
	next.rest = restPart(kinds, next.typed, reviews)
	return next
}

// parts returns all parts, the base first.
func (l *layout) parts() []*part {
	parts := []*part{l.base, l.rest}
	for _, k := range l.kinds {
		if p := l.custom[k]; p != nil {
			parts = append(parts, p)
		}
	}
	return parts
}

// isCustom reports whether a kind needs no definitions but its own two and those that basePart provides, and can't have the
// name of a built-in one.
func isCustom(k *kind.Kind) bool {
	return k.IsDynamic() && len(k.Handlers) == 0 && !strings.HasPrefix(kindName(k), "io.k8s.api") &&
		!slices.ContainsFunc(k.SubresourceNames(), func(name string) bool { return name != "status" && name != "scale" })
}

// customNames returns the names of the definitions in a customPart.
func customNames(k *kind.Kind) [2]string {
	name := kindName(k)
	return [2]string{name, strings.TrimSuffix(name, k.Name) + k.ListName}
}

func newPaths(l *library) *paths {
	b := newBuilder()
	b.library = l
	return &paths{b: b, all: map[string]*spec3.Path{}}
}

// keepOnly drops all schemas but the named ones.
func (b *builder) keepOnly(names ...string) {
	maps.DeleteFunc(b.builtin, func(name string, _ json.RawMessage) bool { return !slices.Contains(names, name) })
	maps.DeleteFunc(b.made, func(name string, _ *spec.Schema) bool { return !slices.Contains(names, name) })
	maps.DeleteFunc(b.gvks, func(name string, _ []metav1.GroupVersionKind) bool { return !slices.Contains(names, name) })
}

func basePart(typed, reviews []*kind.Kind) *part {
	return &part{first: true, build: func(l *library) (content, error) {
		ps := newPaths(l)
		ps.b.known = namesOf(typed)
		pages := pagesOf(typed, reviews)
		for _, at := range slices.Sorted(maps.Keys(pages)) {
			ps.page(pages[at])
		}
		// These are all that a custom resource and its discovery paths refer to.
		ps.b.define(objectMetaType)
		ps.b.define(listMetaType)
		ps.b.object((&kind.Kind{Plural: "scales", Singular: "scale"}).Sent("scale"))
		ps.b.addGVK(ps.meta("APIResourceList"), "", "v1", "APIResourceList")
		ps.b.take(deleteOptions)
		ps.meta("Patch")
		ps.status()
		definitions := olderDefinitions(ps.b)
		delete(definitions, deleteOptions)
		return content{paths: olderPaths(ps), definitions: definitions}, nil
	}}
}

func customPart(k *kind.Kind) *part {
	return &part{build: func(l *library) (content, error) {
		ps := newPaths(l)
		ps.resource(k)
		delete(ps.all, "/"+Path(k.Group, k.Version)+"/")
		names := customNames(k)
		ps.b.keepOnly(names[:]...)
		return content{paths: olderPaths(ps), definitions: olderDefinitions(ps.b)}, nil
	}}
}

func restPart(kinds, typed, reviews []*kind.Kind) *part {
	return &part{build: func(l *library) (content, error) {
		ps := newPaths(l)
		ps.b.take(deleteOptions)
		inBase := pagesOf(typed, reviews)
		gvks := []metav1.GroupVersionKind{{Version: "v1", Kind: "DeleteOptions"}}
		for at, p := range pagesOf(kinds, nil) {
			if len(p.kinds) > 0 {
				gvks = append(gvks, metav1.GroupVersionKind{Group: p.kinds[0].Group, Version: p.kinds[0].Version, Kind: "DeleteOptions"})
			}
			switch {
			case inBase[at] != nil:
			case p.fixed != nil:
				p.fixed(ps)
			default:
				for _, k := range p.kinds {
					ps.group(k)
				}
			}
		}
		slices.SortFunc(gvks, func(a, b metav1.GroupVersionKind) int {
			return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Version, b.Version))
		})
		ps.b.gvks[deleteOptions] = slices.Compact(gvks)
		ps.b.keepOnly(deleteOptions)
		return content{paths: olderPaths(ps), definitions: olderDefinitions(ps.b)}, nil
	}}
}
