package problems

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// maxInherited is how many problems of its dependents an owner names. It counts the others.
const maxInherited = 3

// Owners passes problems on to the owners of their objects. It follows owner references when a list is read, so it keeps no state that
// could disagree with the list, and works with the list of any release. It serves one request, and is not safe for concurrent use.
type Owners struct {
	client     client.Client
	byResource map[string]*kind.Kind
	byKind     map[schema.GroupKind]*kind.Kind
	objects    map[adminapi.ProblemObject]kind.Instance // nil for one that does not exist
}

// NewOwners takes a client that may read all of the served kinds.
func NewOwners(c client.Client, served []*kind.Kind) *Owners {
	o := &Owners{
		client: c, byResource: map[string]*kind.Kind{}, byKind: map[schema.GroupKind]*kind.Kind{},
		objects: map[adminapi.ProblemObject]kind.Instance{},
	}
	for _, k := range served {
		o.byResource[k.String()], o.byKind[k.GroupVersionKind().GroupKind()] = k.Stored(), k.Stored()
	}
	return o
}

// Inherit returns adminapi.ProblemList.Inherited for the owners that a query selects and a viewer sees. current is sorted. After an error,
// the result has what was found until then.
func (o *Owners) Inherit(ctx context.Context, q Query, current []adminapi.Problem, sees func(adminapi.ProblemObject) bool,
) (inherited []adminapi.Problem, err error) {
	var order []adminapi.ProblemObject
	byOwner := map[adminapi.ProblemObject][]*adminapi.Problem{}
	for i, p := range current {
		if p.Severity == adminapi.Notice {
			continue
		}
		var owners []adminapi.ProblemObject
		if owners, err = o.above(ctx, p.Object); err != nil {
			break
		}
		for _, owner := range owners {
			if byOwner[owner] == nil {
				order = append(order, owner)
			}
			byOwner[owner] = append(byOwner[owner], &current[i])
		}
	}

	inherited = []adminapi.Problem{}
	for _, owner := range order {
		if q.matches(owner) && sees(owner) {
			inherited = append(inherited, inherit(owner, byOwner[owner], sees)...)
		}
	}
	return inherited, err
}

// above returns the owners of an object, their owners, and so on. Each appears once, since owner references can form cycles.
func (o *Owners) above(ctx context.Context, object adminapi.ProblemObject) ([]adminapi.ProblemObject, error) {
	chain, seen := []adminapi.ProblemObject{object}, map[adminapi.ProblemObject]bool{object: true}
	for i := 0; i < len(chain); i++ {
		obj, err := o.get(ctx, chain[i])
		if err != nil {
			return nil, err
		}
		if obj == nil {
			continue
		}

		for _, ref := range obj.GetOwnerReferences() {
			name := o.resolve(ref, chain[i].Namespace)
			owner, err := o.get(ctx, name)
			if err != nil {
				return nil, err
			}
			if owner != nil && owner.GetUID() == ref.UID && !seen[name] { // a later object with the owner's name owns nothing
				chain, seen[name] = append(chain, name), true
			}
		}
	}
	return chain[1:], nil
}

// resolve returns the object that a reference in a namespace names, or the zero value if there can be none.
func (o *Owners) resolve(ref metav1.OwnerReference, namespace string) adminapi.ProblemObject {
	switch k := o.byKind[schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).GroupKind()]; {
	case k == nil, k.Namespaced && namespace == "":
		return adminapi.ProblemObject{}
	case k.Namespaced:
		return ObjectOf(k, namespace, ref.Name)
	default:
		return ObjectOf(k, "", ref.Name)
	}
}

// get returns nil for an object that does not exist, or is not stored.
func (o *Owners) get(ctx context.Context, name adminapi.ProblemObject) (kind.Instance, error) {
	k := o.byResource[name.Resource]
	if obj, known := o.objects[name]; known || k == nil || name.Resource == MemberResource {
		return obj, nil
	}

	// Any client can write a reference, also one with a name or a kind that cannot be read.
	obj, err := client.For(o.client, kind.Untyped(k)).Get(ctx, name.Namespace, name.Name, client.Cached())
	if apierrors.IsNotFound(err) || apierrors.IsBadRequest(err) || apierrors.IsMethodNotSupported(err) {
		obj, err = nil, nil
	}
	if err == nil {
		o.objects[name] = obj
	}
	return obj, err
}

// inherit returns an owner's problems from the sorted ones of its dependents. Of those that the viewer may not read, it reveals what
// adminapi.ProblemList.Hidden does: their number and severity.
func inherit(owner adminapi.ProblemObject, all []*adminapi.Problem, sees func(adminapi.ProblemObject) bool) (own []adminapi.Problem) {
	var hidden, further []*adminapi.Problem
	for _, p := range all {
		switch {
		case !sees(p.Object):
			hidden = append(hidden, p)
		case len(own) == maxInherited:
			further = append(further, p)
		default:
			own = append(own, adminapi.Problem{
				Cause: p.Cause, Severity: p.Severity, Object: owner, Dependent: p.Object, Since: p.Since,
				Message: fmt.Sprintf("%s %s: %s", p.Object.Kind, p.Object.Name, p.Message), Remedy: p.Remedy,
			})
		}
	}

	count := func(rest []*adminapi.Problem, message, remedy string) []adminapi.Problem {
		if len(rest) == 0 {
			return nil
		}
		return []adminapi.Problem{{
			Cause: adminapi.DependentUnhealthy, Severity: rest[0].Severity, Object: owner,
			Message: fmt.Sprintf("%s: %d", message, len(rest)), Remedy: remedy,
		}}
	}
	return slices.Concat(own,
		count(further, "further problems of objects that it owns", "see those objects"),
		count(hidden, "problems of objects that it owns, which you may not read", "ask an administrator"))
}
