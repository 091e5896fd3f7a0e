package gated

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	resourcev1 "k8s.io/api/resource/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/internal/kubernetes/device"
)

// set validates a list whose items have unique keys. A limit of 0 means none.
func set[T any](items []T, at *field.Path, limit int, key func(T) string, each func(T, *field.Path) field.ErrorList) (errs field.ErrorList) {
	if limit > 0 && len(items) > limit {
		return field.ErrorList{field.TooMany(at, len(items), limit)}
	}
	for i, item := range items {
		if slices.ContainsFunc(items[:i], func(other T) bool { return key(other) == key(item) }) {
			errs = append(errs, field.Duplicate(at.Index(i), item))
		}
		errs = append(errs, each(item, at.Index(i))...)
	}
	return errs
}

func itself[T ~string](s T) string { return string(s) }

func compatibilityGroups(c *resourcev1.DeviceCounterConsumption, at *field.Path) field.ErrorList {
	return set(c.CompatibilityGroups, at.Child("compatibilityGroups"), 2, itself, func(group string, at *field.Path) field.ErrorList {
		return invalid(at, group, validation.IsDNS1123Label(group))
	})
}

func skippedOperations(list []resourcev1.SkipNodeOperation, parent *field.Path) field.ErrorList {
	const all, prepare, unprepare = resourcev1.SkipNodeOperationAll, resourcev1.SkipNodeOperationNodePrepareResources, resourcev1.SkipNodeOperationNodeUnprepareResources
	at := parent.Child("skipNodeOperations")
	errs := set(list, at, 0, itself, func(op resourcev1.SkipNodeOperation, at *field.Path) field.ErrorList {
		return oneOf(&op, at, all, prepare, unprepare)
	})
	if slices.Contains(list, prepare) && !slices.Contains(list, unprepare) && !slices.Contains(list, all) {
		errs = append(errs, field.Invalid(at, list, "NodePrepareResources cannot be skipped unless NodeUnprepareResources is also skipped"))
	}
	return errs
}

// scalarSelectors compiles device selectors again, for attributes that cannot be lists.
func scalarSelectors() rule {
	compiler := sync.OnceValues(device.NewScalarCompiler)
	return recheck(func(s *resourcev1.CELDeviceSelector, parent *field.Path, errs field.ErrorList) field.ErrorList {
		at := parent.Child("expression")
		path := at.String()
		own := func(e *field.Error) bool { return e.Field == path }
		// An error in an enclosing field, such as a list with too many items, ends validation before the expression.
		// A duplicate does not, and neither does a change to the spec of a template.
		above := func(e *field.Error) bool {
			if e.Type == field.ErrorTypeDuplicate || (e.Field == "spec" && strings.HasPrefix(path, "spec.spec.")) {
				return false
			}
			return strings.HasPrefix(path, e.Field+".") || strings.HasPrefix(path, e.Field+"[")
		}
		if len(s.Expression) > resourcev1.CELSelectorExpressionMaxLength ||
			(slices.ContainsFunc(errs, above) && !slices.ContainsFunc(errs, own)) {
			return errs
		}
		c, err := compiler()
		if err != nil {
			return append(errs, field.InternalError(at, err))
		}
		if _, err := c.Compile(s.Expression); err != nil && !errors.Is(err, expr.ErrProgram) {
			return append(slices.DeleteFunc(errs, own), field.Invalid(at, s.Expression, err.Error()))
		}
		return errs
	})
}

// dependsOnFractions reports whether an error is one that wholeCapacities checks again.
func dependsOnFractions(e *field.Error) bool {
	if strings.Contains(e.Field, ".requestPolicy.validValues[") {
		return e.Type == field.ErrorTypeDuplicate
	}
	return strings.HasSuffix(e.Field, ".requestPolicy.validRange.step") || strings.HasSuffix(e.Detail, "as a milli value") ||
		(strings.Contains(e.Field, ".requestPolicy.validRange.") && strings.HasPrefix(e.Detail, "must "))
}

// wholeCapacities checks the request policies of a shared device with their values rounded up to integers.
func wholeCapacities(d *resourcev1.Device, parent *field.Path) (errs field.ErrorList) {
	if d.AllowMultipleAllocations == nil || !*d.AllowMultipleAllocations {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(d.Capacity)) {
		p, at := d.Capacity[name].RequestPolicy.DeepCopy(), parent.Child("capacity").Key(string(name)).Child("requestPolicy")
		switch {
		case p == nil || p.Default == nil:
		case p.ValidRange == nil:
			errs = append(errs, wholeValues(p.ValidValues, at.Child("validValues"))...)
		case len(p.ValidValues) == 0:
			errs = append(errs, wholeSteps(p, d.Capacity[name].Value.DeepCopy(), at)...)
		}
	}
	return errs
}

func wholeValues(values []resource.Quantity, at *field.Path) (errs field.ErrorList) {
	const limit = 10 // of a longer list, only the length is reported
	for i, q := range values {
		if len(values) <= limit && slices.ContainsFunc(values[:i], func(other resource.Quantity) bool { return other.Value() == q.Value() }) {
			errs = append(errs, field.Duplicate(at.Index(i), strconv.FormatInt(q.Value(), 10)))
		}
	}
	return errs
}

func wholeSteps(p *resourcev1.CapacityRequestPolicy, capacity resource.Quantity, parent *field.Path) (errs field.ErrorList) {
	r, at := p.ValidRange, parent.Child("validRange", "step")
	if r.Min == nil || r.Step == nil {
		return nil
	}
	if r.Step.Sign() <= 0 {
		return field.ErrorList{field.Invalid(at, r.Step.String(), "must be greater than zero")}
	}
	first := r.Min.DeepCopy()
	if first.Add(*r.Step); first.Cmp(capacity) > 0 {
		errs = append(errs, field.Invalid(at, r.Step.String(), fmt.Sprintf("one step %s is larger than capacity value: %s", &first, &capacity)))
	}
	before := len(errs)
	for i, q := range []*resource.Quantity{p.Default, r.Min, r.Max, r.Step} {
		switch here := parent.Child("validRange", []string{"default", "min", "max", "step"}[i]); {
		case q != nil && q.Sign() < 0:
			errs = append(errs, field.Invalid(here, q.String(), "must be greater than or equal to 0"))
		case q != nil && q.CmpInt64(math.MaxInt64) > 0:
			errs = append(errs, field.Invalid(here, q.String(), fmt.Sprintf("must not be larger than %d", int64(math.MaxInt64))))
		}
	}
	if len(errs) > before {
		return errs
	}
	for _, q := range []*resource.Quantity{p.Default, r.Max} {
		if q != nil && (q.Value()-r.Min.Value())%r.Step.Value() != 0 {
			errs = append(errs, field.Invalid(at, q.String(), fmt.Sprintf("value is not a multiple of a given step (%s) from (%s)", r.Step, r.Min)))
		}
	}
	return errs
}

// workloadClaims serves the ResourceClaims that the pods of a group share, which the built-in kinds reject.
func workloadClaims() []rule {
	type (
		spec     = schedulingv1beta1.PodGroupSpec
		template = schedulingv1beta1.PodGroupTemplate
	)
	rejection := func(e *field.Error) bool {
		return e.Type == field.ErrorTypeForbidden && strings.HasSuffix(e.Field, ".resourceClaims")
	}
	return []rule{
		allow[spec](rejection), allow[template](rejection),
		check(func(s *spec, at *field.Path) field.ErrorList { return groupClaims(s.ResourceClaims, at) }),
		check(func(t *template, at *field.Path) field.ErrorList { return groupClaims(t.ResourceClaims, at) }),
		immutable("resourceClaims", func(s *spec) any { return s.ResourceClaims }),
		immutable("resourceClaims", func(t *template) any { return t.ResourceClaims }),
		check(groupClaimStatuses),
	}
}

func groupClaims(claims []schedulingv1beta1.PodGroupResourceClaim, parent *field.Path) field.ErrorList {
	type claim = schedulingv1beta1.PodGroupResourceClaim
	return set(claims, parent.Child("resourceClaims"), 4, func(c claim) string { return c.Name }, func(c claim, at *field.Path) field.ErrorList {
		errs := invalid(at.Child("name"), c.Name, validation.IsDNS1123Label(c.Name))
		source, name := "resourceClaimName", c.ResourceClaimName
		if name == nil {
			source, name = "resourceClaimTemplateName", c.ResourceClaimTemplateName
		}
		if (c.ResourceClaimName == nil) == (c.ResourceClaimTemplateName == nil) {
			return append(errs, field.Invalid(at, "", "must specify exactly one of: `resourceClaimName`, `resourceClaimTemplateName`"))
		}
		return append(errs, invalid(at.Child(source), *name, validation.IsDNS1123Subdomain(*name))...)
	})
}

func groupClaimStatuses(g *schedulingv1beta1.PodGroup, _ *field.Path) field.ErrorList {
	type status = schedulingv1beta1.PodGroupResourceClaimStatus
	list := field.NewPath("status", "resourceClaimStatuses")
	return set(g.Status.ResourceClaimStatuses, list, 4, func(s status) string { return s.Name }, func(s status, at *field.Path) field.ErrorList {
		if !slices.ContainsFunc(g.Spec.ResourceClaims, func(c schedulingv1beta1.PodGroupResourceClaim) bool { return c.Name == s.Name }) {
			return field.ErrorList{field.Invalid(at.Child("name"), s.Name, "must match the name of an entry in `spec.resourceClaims`")}
		}
		if s.ResourceClaimName == nil {
			return nil
		}
		return invalid(at.Child("resourceClaimName"), *s.ResourceClaimName, validation.IsDNS1123Subdomain(*s.ResourceClaimName))
	})
}
