package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// firstSetTimeout is how long rollout status waits for an owner to get a set, and a status. Nothing shows whether its controller does that.
const firstSetTimeout = 5 * time.Second

var (
	errNoSet      = errors.New("it owns no set")
	errUnobserved = errors.New("its status does not show whether its set has the current spec")
)

// ownerKinds returns the application's kinds that can stand for a set: all but those of agents, units and sets.
func (p *Program) ownerKinds() []*kind.Kind {
	if len(p.setKinds()) == 0 {
		return nil
	}
	others := slices.Concat(p.agentKinds(), p.unitKinds(""), p.unitKinds("log"), p.setKinds())
	excluded := func(k *kind.Kind) bool { return k == nil || slices.ContainsFunc(others, k.Is) }
	return slices.DeleteFunc(slices.Clone(p.ownKinds()), excluded)
}

// isOwner reports whether s names an object that stands for its set.
func (s namedSet) isOwner() bool { return slices.Contains(s.ownerKinds(), s.kind) }

func (s namedSet) getOwner(ctx context.Context) (kind.Instance, error) {
	return client.For(s.client, kind.Untyped(s.kind)).Get(ctx, s.namespaceOf(s.kind), s.name)
}

// setOf returns the only set that an object owns. A kind of sets that the user may not list matters only if no set is found.
func (r *remote) setOf(ctx context.Context, owner kind.Instance) (namedSet, error) {
	isOwner := func(ref metav1.OwnerReference) bool { return ref.UID == owner.GetUID() }
	var found []namedSet
	var names []string
	var denied error
	for _, k := range r.setKinds() {
		if !k.Namespaced && owner.GetNamespace() != "" {
			continue
		}
		sets := client.For(r.client, kind.Untyped(k))
		page, err := sets.List(ctx, client.InNamespace(owner.GetNamespace()))
		if apierrors.IsForbidden(err) && owner.GetNamespace() == "" { // the user may still read the sets of one namespace
			page, err = sets.List(ctx, client.InNamespace(r.namespaceOf(k)))
		}
		if apierrors.IsForbidden(err) {
			denied = err
		} else if err != nil {
			return namedSet{}, err
		}
		for _, obj := range page.Items {
			if !slices.ContainsFunc(obj.GetOwnerReferences(), isOwner) {
				continue
			}
			inNamespace := *r
			inNamespace.namespace = cmp.Or(obj.GetNamespace(), r.namespace)
			set := namedSet{remote: &inNamespace, kind: k, name: obj.GetName()}
			name := set.String()
			if set.namespace != r.namespace {
				name += " in the namespace " + set.namespace
			}
			found, names = append(found, set), append(names, name)
		}
	}

	switch len(found) {
	case 0:
		return namedSet{}, cmp.Or(denied, errNoSet)
	case 1:
		return found[0], nil
	}
	return namedSet{}, fmt.Errorf("it owns %d sets, so name one of them: %s", len(found), abbreviate(names))
}

// ownedSet returns the set that an owner stands for.
func (s namedSet) ownedSet(ctx context.Context) (namedSet, error) {
	owner, err := s.getOwner(ctx)
	if err != nil {
		return namedSet{}, err
	}
	set, err := s.setOf(ctx, owner)
	if err != nil {
		return namedSet{}, fmt.Errorf("%s: %w", s, err)
	}
	return set, nil
}

// currentSet returns the set that s names or stands for, or else what the caller has to wait for. Until an owner's controller has applied
// its spec, the set would report the previous rollout. began is when the caller began to wait.
func (s namedSet) currentSet(ctx context.Context, began time.Time) (_ *anySet, pending string, _ error) {
	if !s.isOwner() {
		set, err := s.get(ctx)
		return set, "", err
	}
	owner, err := s.getOwner(ctx)
	if err != nil {
		return nil, "", err
	}
	pending, err = ownerAwaits(owner)
	unobserved := errors.Is(err, errUnobserved)
	if !unobserved && (pending != "" || err != nil) {
		return nil, pending, err
	}

	owned, err := s.setOf(ctx, owner)
	switch patient := time.Since(began) < firstSetTimeout; {
	case errors.Is(err, errNoSet) && patient:
		return nil, "its controller to create a set", nil
	case err != nil:
		return nil, "", err
	case unobserved && patient:
		return nil, "its controller to read the change", nil
	case unobserved:
		return nil, "", fmt.Errorf("%w: let its controller set status.observedGeneration or the condition Ready, or name %s instead",
			errUnobserved, owned)
	}
	set, err := owned.get(ctx)
	return set, "", err
}

// ownerAwaits returns what keeps an owner's spec from its set, or "". It returns errUnobserved if its status does not tell.
func ownerAwaits(owner kind.Instance) (string, error) {
	var fields struct {
		Status struct {
			ObservedGeneration int64              `json:"observedGeneration"`
			Conditions         []metav1.Condition `json:"conditions"`
		} `json:"status"`
	}
	if data, err := json.Marshal(owner); err == nil {
		_ = json.Unmarshal(data, &fields) // a field that has another form tells nothing
	}
	status := fields.Status
	ready := cmp.Or(meta.FindStatusCondition(status.Conditions, agentapi.Ready), &metav1.Condition{})
	observed := max(status.ObservedGeneration, ready.ObservedGeneration)
	failed := ready.Status == metav1.ConditionFalse && ready.Reason == problems.ReasonReconcileFailed

	switch {
	case owner.GetDeletionTimestamp() != nil:
		return "", errors.New("it is being deleted")
	case observed != 0 && observed < owner.GetGeneration():
		return "its controller to read the change", nil
	case failed && meta.IsStatusConditionTrue(status.Conditions, agentapi.Stalled):
		return "", fmt.Errorf("it has stalled: %s", printable(ready.Message))
	case failed:
		return "its controller, which has failed: " + strings.TrimSpace(ready.Message), nil
	case observed == 0 && owner.GetGeneration() != 1: // an owner that has never changed has no previous rollout
		return "", errUnobserved
	}
	return "", nil
}
