package systemobjects

import (
	"context"
	"encoding/json"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// defaultOf returns the default role or binding with an object's name, or nil.
func defaultOf(o manifestObject) kind.Instance {
	if !isRBAC(o.kind) {
		return nil
	}
	for _, d := range authz.Bootstrap() {
		if d.Kind.Is(o.kind) && d.Object.GetNamespace() == o.namespace && d.Object.GetName() == o.name {
			return d.Object
		}
	}
	return nil
}

// restoreDefaults resets the grants and labels of a default role or binding that were declared, and that o omits. It removes them from
// declared, so that the apply leaves them, and returns the resulting object.
func (a *applier) restoreDefaults(ctx context.Context, o manifestObject, live kind.Instance, declared fieldSet) (kind.Instance, error) {
	model := defaultOf(o)
	if model == nil || !sameRole(model, live) || o.object.GetAnnotations()[rbacv1.AutoUpdateAnnotationKey] == "false" {
		return live, nil
	}
	var document map[string]any
	if err := json.Unmarshal(o.patch, &document); err != nil {
		return nil, err
	}
	patch, labels := map[string]any{}, map[string]string{}
	for field, value := range grantsOf(model) {
		if _, kept := document[field]; !kept && declared["f:"+field] != nil {
			delete(declared, "f:"+field)
			patch[field] = value
		}
	}
	declaredLabels := declared["f:metadata"]["f:labels"]
	for key, value := range model.GetLabels() {
		if _, kept := o.object.GetLabels()[key]; !kept && declaredLabels["f:"+key] != nil {
			delete(declaredLabels, "f:"+key)
			labels[key] = value
		}
	}
	if len(patch)+len(labels) == 0 {
		return live, nil
	}
	patch["metadata"] = map[string]any{"resourceVersion": live.GetResourceVersion(), "labels": labels}
	return a.merge(ctx, o, patch)
}
