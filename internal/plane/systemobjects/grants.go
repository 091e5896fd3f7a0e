package systemobjects

import (
	"context"
	"maps"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// builtinManager is the field manager of the built-in objects.
const builtinManager = "kube-apiserver"

func isRBAC(k *kind.Kind) bool { return k.Group == rbacv1.GroupName }

// grantsOf returns the fields by which a role or a binding grants permissions, if they are set. The rules of an aggregated role are left
// out, since a controller derives them.
func grantsOf(obj kind.Instance) map[string]any {
	grants := map[string]any{}
	add := func(field string, value any, set bool) {
		if set {
			grants[field] = value
		}
	}
	switch obj := obj.(type) {
	case *rbacv1.RoleBinding:
		add("subjects", obj.Subjects, len(obj.Subjects) > 0)
	case *rbacv1.ClusterRoleBinding:
		add("subjects", obj.Subjects, len(obj.Subjects) > 0)
	case *rbacv1.Role:
		add("rules", obj.Rules, len(obj.Rules) > 0)
	case *rbacv1.ClusterRole:
		add("aggregationRule", obj.AggregationRule, obj.AggregationRule != nil)
		add("rules", obj.Rules, len(obj.Rules) > 0 && obj.AggregationRule == nil)
	}
	return grants
}

// roleOf returns the role of a binding, and nil for any other object.
func roleOf(obj kind.Instance) *rbacv1.RoleRef {
	switch obj := obj.(type) {
	case *rbacv1.RoleBinding:
		return &obj.RoleRef
	case *rbacv1.ClusterRoleBinding:
		return &obj.RoleRef
	}
	return nil
}

// sameRole is false only for bindings to different roles. It ignores the API group, which has one valid value and a default.
func sameRole(a, b kind.Instance) bool {
	x, y := roleOf(a), roleOf(b)
	return x == nil || y == nil || (x.Kind == y.Kind && x.Name == y.Name)
}

// endsAggregation reports whether applying want removes an aggregation rule. The rules that it has collected must go with it.
func endsAggregation(want, live kind.Instance, declared fieldSet) bool {
	return declared["f:aggregationRule"] != nil && grantsOf(live)["aggregationRule"] != nil && grantsOf(want)["aggregationRule"] == nil
}

// leftoverGrants returns the grants in an object that release 3444bd18 may have failed to remove, because they had another owner. It kept
// no record of them. They are assumed to be those that were written before the manifest last changed the object.
func (a *applier) leftoverGrants(ctx context.Context, live kind.Instance, owners []owner) (fieldSet, error) {
	selected, err := a.aggregationLabels(ctx, live)
	if err != nil {
		return nil, err
	}
	leftovers := fieldSet{}
	entry, _ := manifestOwner(owners)
	for _, other := range owners {
		if other.Manager == builtinManager || entry.Time.Before(other.Time) {
			continue
		}
		for field := range grantsOf(live) {
			if children, owned := other.Fields["f:"+field]; owned {
				leftovers.add(fieldSet{"f:" + field: children})
			}
		}
		for _, label := range selected {
			if _, owned := other.Fields["f:metadata"]["f:labels"]["f:"+label]; owned {
				leftovers.add(fieldSet{"f:metadata": {"f:labels": {"f:" + label: {}}}})
			}
		}
	}
	return leftovers, nil
}

// aggregationLabels returns the label keys that aggregation rules select by, if obj is a ClusterRole.
func (a *applier) aggregationLabels(ctx context.Context, obj kind.Instance) (keys []string, _ error) {
	if _, ok := obj.(*rbacv1.ClusterRole); !ok {
		return nil, nil
	}
	roles, err := client.For(a.client, kind.ClusterRole).List(ctx)
	for _, role := range roles.Items {
		if role.AggregationRule == nil {
			continue
		}
		for _, selector := range role.AggregationRule.ClusterRoleSelectors {
			for key := range selector.MatchLabels {
				keys = append(keys, key)
			}
			for _, requirement := range selector.MatchExpressions {
				keys = append(keys, requirement.Key)
			}
		}
	}
	return keys, err
}

// warnOfUndeclaredGrants logs the permissions that a role or a binding has, although a reader of the manifest would not expect them.
func (a *applier) warnOfUndeclaredGrants(o manifestObject, stored kind.Instance, declared fieldSet) {
	for field := range grantsOf(stored) {
		if declared["f:"+field] == nil {
			a.log.Warn("another client has set a field that grants permissions; it stays in force, since the manifest does not declare it",
				zap.Stringer("object", o), zap.String("field", field))
		}
	}
}

// replaceBinding changes the role of a binding, which is immutable. It deletes first, so an interruption leaves no permission in force,
// and the next attempt creates the binding. It keeps the labels and annotations of other clients, but not their subjects.
func (a *applier) replaceBinding(ctx context.Context, o manifestObject, live kind.Instance, declared fieldSet) error {
	bindings, successor := a.objects(o.kind), o.kind.Copy(o.object)
	if _, err := bindings.Create(ctx, successor, client.DryRun()); apierrors.IsInvalid(err) {
		return err
	}
	held := len(live.GetFinalizers()) > 0
	if held { // a binding is in force until it is gone
		if _, err := a.merge(ctx, o, map[string]any{"subjects": nil}); err != nil {
			return err
		}
	}
	if err := client.IgnoreNotFound(bindings.Delete(ctx, o.namespace, o.name, client.IfUID(live.GetUID()))); err != nil {
		return err
	}
	if held {
		return errBeingDeleted
	}
	if err := a.send(ctx, o); err != nil {
		return err
	}
	a.log.Info("replaced a binding whose role has changed in the manifest", zap.Stringer("object", o))
	foreign := func(had, has map[string]string, declared fieldSet) map[string]string {
		kept := map[string]string{}
		maps.Copy(kept, had)
		maps.DeleteFunc(kept, func(key, _ string) bool {
			_, redeclared := has[key]
			return redeclared || declared["f:"+key] != nil || key == corev1.LastAppliedConfigAnnotation
		})
		return kept
	}
	_, err := a.merge(ctx, o, map[string]any{"metadata": map[string]any{
		"labels":      foreign(live.GetLabels(), o.object.GetLabels(), declared["f:metadata"]["f:labels"]),
		"annotations": foreign(live.GetAnnotations(), o.object.GetAnnotations(), declared["f:metadata"]["f:annotations"]),
	}})
	return err
}
