package dashboard

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

const (
	maxDependents = 50  // of one object
	maxTreeSize   = 500 // dependents in all
	maxOwners     = 20
)

// ownerTree shows an object below its owners and above its dependents.
type ownerTree struct {
	Roots      []*treeNode
	Incomplete int // kinds that could not be listed
}

type treeNode struct {
	Kind, Name, Link string
	Health           health
	Current          bool
	Children         []*treeNode
	Omitted          int
}

// resourceRow is a row with the resource of its table.
type resourceRow struct {
	resource *resource
	row      *row
}

// treeBuilder visits each object once, since owner references can form cycles.
type treeBuilder struct {
	viewer     *viewer
	page       *page
	rows       map[types.UID]*row
	dependents map[types.UID][]resourceRow
	seen       map[types.UID]bool
	owners     int
}

func (v *viewer) ownerTree(ctx context.Context, p *page, o *objectPage) (*ownerTree, error) {
	b := &treeBuilder{viewer: v, page: p, rows: map[types.UID]*row{}, dependents: map[types.UID][]resourceRow{}, seen: map[types.UID]bool{}}
	tree := &ownerTree{}
	// The API has no query by owner, so every kind that can be a dependent is listed.
	candidates := v.resources.filter(func(r *resource) bool {
		return r.watchable && (r.stored() || r.Plural == "leases") && (r.Namespaced || !p.Resource.Namespaced)
	})
	for _, l := range v.listAll(ctx, candidates, o.Namespace) {
		if apierrors.IsUnauthorized(l.err) {
			return nil, l.err
		} else if l.err != nil {
			tree.Incomplete++
			continue
		}
		for _, r := range l.table.rows {
			b.rows[r.uid] = r
			for _, owner := range r.owners {
				b.dependents[owner] = append(b.dependents[owner], resourceRow{resource: l.resource, row: r})
			}
		}
	}
	self := &treeNode{Kind: p.Resource.Kind, Name: o.Name, Health: o.Health, Current: true}
	b.addDependents(self, o.object.GetUID())
	tree.Roots = b.addOwners(ctx, self, o.object)
	return tree, nil
}

func (b *treeBuilder) addDependents(parent *treeNode, uid types.UID) {
	b.seen[uid] = true
	for _, unhealthy := range []bool{true, false} { // so that those are not the ones left out
		for _, d := range b.dependents[uid] {
			switch r := d.row; {
			case r.health.unhealthy() != unhealthy || b.seen[r.uid]:
			case len(parent.Children) >= maxDependents || len(b.seen) >= maxTreeSize:
				parent.Omitted++
			default:
				child := &treeNode{Kind: d.resource.Kind, Name: r.name, Link: b.page.ObjectLink(d.resource, r.namespace, r.name), Health: r.health}
				parent.Children = append(parent.Children, child)
				b.addDependents(child, r.uid)
			}
		}
	}
}

// addOwners returns the roots above child. An object with several owners is drawn below the first, and named below the others.
func (b *treeBuilder) addOwners(ctx context.Context, child *treeNode, obj *unstructured.Unstructured) (roots []*treeNode) {
	for _, ref := range obj.GetOwnerReferences() {
		if b.seen[ref.UID] || b.owners >= maxOwners {
			continue
		}
		b.seen[ref.UID] = true
		b.owners++
		r := b.viewer.resources.byKind(ref.APIVersion, ref.Kind)
		parent := &treeNode{Kind: ref.Kind, Name: ref.Name, Children: []*treeNode{child}}
		child = &treeNode{Kind: child.Kind, Name: child.Name, Link: child.Link, Health: child.Health}
		if r == nil || ref.Name == "" || checkNames(ref.Name) != nil {
			parent.Health = health{Tone: warning, State: "Not served"}
			roots = append(roots, parent)
			continue
		}
		switch owner, err := b.viewer.object(ctx, r, r.path(obj.GetNamespace(), ref.Name)); {
		case apierrors.IsNotFound(err), err == nil && owner.GetUID() != ref.UID:
			parent.Health = health{Tone: warning, State: "Deleted"}
		case err != nil:
			parent.Health = health{State: describeFailure(err).Title}
		default:
			if parent.Link = b.page.ObjectLink(r, obj.GetNamespace(), ref.Name); b.rows[ref.UID] != nil {
				parent.Health = b.rows[ref.UID].health
			}
			roots = append(roots, b.addOwners(ctx, parent, owner)...)
			continue
		}
		roots = append(roots, parent)
	}
	if len(roots) == 0 {
		return []*treeNode{child}
	}
	return roots
}
