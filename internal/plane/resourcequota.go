package plane

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/quota"
	"github.com/keelson-dev/keelson/controller/resourcequota"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/unitquota"
)

// QuotaController returns the controller of ResourceQuotas, which also counts the resources of units.
func (c *Core) QuotaController() Controller {
	return Controller{Name: "resourcequota", For: []string{"resourcequotas"}, Add: func(t *Term) error {
		cfg := resourcequota.Config{Kinds: c.Kinds, Server: c.Server}
		private.Of(&cfg).Units = c.agents
		return resourcequota.New(t.Manager, cfg)
	}}
}

// allowUnitResources lets the ResourceQuotas among kinds limit requests.NAME for any name. Kubernetes requires a domain in all names but
// its own.
func allowUnitResources(kinds []*kind.Kind) {
	if i := slices.IndexFunc(kinds, kind.ResourceQuota.Kind().Is); i >= 0 {
		k := kinds[i]
		kinds[i] = k.With(kind.Strategy{Validate: withUnitResources(k.Validate), ValidateStatus: withUnitResources(k.ValidateStatus)})
	}
}

func withUnitResources(validate func(obj, old kind.Instance) field.ErrorList) func(obj, old kind.Instance) field.ErrorList {
	return func(obj, old kind.Instance) (errs field.ErrorList) {
		q := obj.(*corev1.ResourceQuota).DeepCopy()
		path := func(name corev1.ResourceName) *field.Path { return field.NewPath("spec", "hard").Key(string(name)) }
		for _, name := range slices.Sorted(maps.Keys(q.Spec.Hard)) {
			switch amount := q.Spec.Hard[name]; {
			case !onlyUnitsRequest(name):
			case amount.Sign() < 0:
				errs = append(errs, field.Invalid(path(name), amount.String(), "must be greater than or equal to 0"))
			case hasScopes(q):
				errs = append(errs, field.Forbidden(path(name),
					"scopes select only pods and claims: limit units in a quota without scopes"))
			}
		}
		for _, list := range []corev1.ResourceList{q.Spec.Hard, q.Status.Hard, q.Status.Used} {
			maps.DeleteFunc(list, func(name corev1.ResourceName, _ resource.Quantity) bool { return onlyUnitsRequest(name) })
		}
		for _, err := range validate(q, old) {
			if name, ok := err.BadValue.(corev1.ResourceName); ok && !strings.Contains(string(name), ".") {
				err.Detail += fmt.Sprintf(" (for a resource of units, write requests.%s)", name)
			}
			errs = append(errs, err)
		}
		return errs
	}
}

// onlyUnitsRequest reports whether a quota's resource has the form requests.NAME, with a name that no pod or claim can request.
func onlyUnitsRequest(name corev1.ResourceName) bool {
	rest, ok := strings.CutPrefix(string(name), corev1.DefaultResourceRequestsPrefix)
	return ok && len(validation.IsQualifiedName(rest)) == 0 && !strings.Contains(rest, "/") &&
		!strings.HasPrefix(rest, corev1.ResourceHugePagesPrefix) &&
		!slices.Contains([]string{"cpu", "memory", "storage", "ephemeral-storage", "pods"}, rest)
}

func hasScopes(q *corev1.ResourceQuota) bool {
	return len(q.Spec.Scopes) > 0 || (q.Spec.ScopeSelector != nil && len(q.Spec.ScopeSelector.MatchExpressions) > 0)
}

// extendQuotas makes the plugin ResourceQuota, if it is among plugins, charge units and review the quotas themselves.
func (c *Core) extendQuotas(plugins []admission.Plugin) {
	i := slices.IndexFunc(plugins, func(p admission.Plugin) bool { return p.Name == "ResourceQuota" })
	if i < 0 {
		return
	}
	charge := c.agents.ChargeUnits(plugins[i]).Validate
	plugins[i].Validate = func(ctx context.Context, r *admission.Request) error {
		if q, ok := r.Object.(*corev1.ResourceQuota); ok && r.Subresource == "" {
			if err := c.reviewQuota(r, q); err != nil {
				return err
			}
		}
		return charge(ctx, r)
	}
}

// reviewQuota reports the new limits of a quota that nothing counts towards, or that another member would not enforce. It only warns about
// limits that earlier releases accept.
func (c *Core) reviewQuota(r *admission.Request, q *corev1.ResourceQuota) error {
	var stored corev1.ResourceList
	if old, ok := r.Old.(*corev1.ResourceQuota); ok {
		stored = old.Spec.Hard
	}
	lacking, pods := c.membersWithoutQuotas(), c.Serves("pods")
	for _, name := range slices.Sorted(maps.Keys(q.Spec.Hard)) {
		if _, kept := stored[name]; kept {
			continue
		}
		units := c.agents.HasNamespacedUnits() && unitquota.IsRequest(name) && !hasScopes(q)
		problem := fmt.Sprintf("%s would not be enforced in full by these members: %s; upgrade them, with resourcequotas in APIs",
			name, strings.Join(lacking, ", "))
		switch {
		case len(lacking) > 0 && (!pods || onlyUnitsRequest(name)):
			return admission.Forbidden(r, problem)
		case len(lacking) > 0 && units:
			r.Warnings = append(r.Warnings, problem)
		case !pods && !units && !c.countsObjects(q, name):
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s limits nothing in this cluster: "+
				"want count/RESOURCE.GROUP of a served kind, or requests.NAME for a resource of units, and no scopes", name))
		}
	}
	return nil
}

// countsObjects reports whether objects other than pods and units may count towards a limit.
func (c *Core) countsObjects(q *corev1.ResourceQuota, name corev1.ResourceName) bool {
	if c.Serves("services") || c.Serves("persistentvolumeclaims") { // these have additional resource names
		return true
	}
	return !hasScopes(q) && slices.ContainsFunc(c.Server.Kinds().Resources(), func(k *kind.Kind) bool {
		return k.Namespaced && (name == quota.CountName(k) || string(name) == k.String())
	})
}
