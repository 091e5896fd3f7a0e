package builtin

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func limitRanges() behaviour[*corev1.LimitRange] {
	return behaviour[*corev1.LimitRange]{
		defaults: defaultLimitRange,
		prepare: func(l, _ *corev1.LimitRange) {
			if l.Name == "" {
				l.Name = string(l.UID)
			}
		},
		validate: validateLimitRange,
		columns: []kind.Column{
			nameColumn(),
			createdColumn(),
		},
	}
}

// defaultLimitRange derives, for containers, a limit from the highest allowed, and a request from the limit or the lowest allowed.
func defaultLimitRange(l *corev1.LimitRange) {
	fill := func(to *corev1.ResourceList, from corev1.ResourceList) {
		for name, q := range from {
			if *to == nil {
				*to = corev1.ResourceList{}
			}
			if _, ok := (*to)[name]; !ok {
				(*to)[name] = q.DeepCopy()
			}
		}
	}
	for i := range l.Spec.Limits {
		item := &l.Spec.Limits[i]
		thousandths(item.Max, item.Min, item.Default, item.DefaultRequest, item.MaxLimitRequestRatio)
		if item.Type != corev1.LimitTypeContainer {
			continue
		}
		fill(&item.Default, item.Max)
		fill(&item.DefaultRequest, item.Default)
		fill(&item.DefaultRequest, item.Min)
	}
}

func validateLimitRange(l, _ *corev1.LimitRange) field.ErrorList {
	at := field.NewPath("spec", "limits")
	var errs field.ErrorList
	types := make(seen[corev1.LimitType], len(l.Spec.Limits))
	for i := range l.Spec.Limits {
		item, here := &l.Spec.Limits[i], at.Index(i)
		errs = append(errs, limitType(item.Type, here.Child("type"))...)
		errs = append(errs, types.add(item.Type, here.Child("type"))...)
		errs = append(errs, validateLimit(item, here)...)
	}
	return errs
}

func limitType(t corev1.LimitType, at *field.Path) field.ErrorList {
	errs := checkName(string(t), at, validation.IsQualifiedName)
	known := t == corev1.LimitTypePod || t == corev1.LimitTypeContainer || t == corev1.LimitTypePersistentVolumeClaim
	if len(errs) == 0 && !known && !strings.Contains(string(t), "/") {
		errs = append(errs, field.Invalid(at, t, "must be a standard limit type or fully qualified"))
	}
	return errs
}

func validateLimit(item *corev1.LimitRangeItem, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	names := make(map[corev1.ResourceName]bool)
	rule := resourceName
	if item.Type == corev1.LimitTypePod || item.Type == corev1.LimitTypeContainer {
		rule = containerResource
	}
	list := func(part string, list corev1.ResourceList) {
		for name := range sorted(list) {
			names[name] = true
			errs = append(errs, rule(name, at.Child(part).Key(string(name)))...)
		}
	}
	list("max", item.Max)
	list("min", item.Min)
	defaults, requests := item.Default, item.DefaultRequest
	if item.Type == corev1.LimitTypePod {
		errs = append(errs, refuse([]option{{"default", len(defaults) > 0}, {"defaultRequest", len(requests) > 0}}, "may not be specified when `type` is 'Pod'", at)...)
		defaults, requests = nil, nil
	}
	list("default", defaults)
	list("defaultRequest", requests)
	if item.Type == corev1.LimitTypePersistentVolumeClaim {
		_, least := item.Min[corev1.ResourceStorage]
		_, most := item.Max[corev1.ResourceStorage]
		if !least && !most {
			errs = append(errs, field.Required(at.Child("limits"), "either minimum or maximum storage value is required, but neither was provided"))
		}
	}
	list("maxLimitRequestRatio", item.MaxLimitRequestRatio)
	for name := range sorted(names) {
		errs = append(errs, compareLimits(name, item, defaults, requests, at)...)
	}
	return errs
}

// compareLimits checks the order: min, default request, default, max.
func compareLimits(name corev1.ResourceName, item *corev1.LimitRangeItem, defaults, requests corev1.ResourceList, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	key := func(part string) *field.Path { return at.Child(part).Key(string(name)) }
	least, hasLeast := item.Min[name]
	most, hasMost := item.Max[name]
	limit, hasLimit := defaults[name]
	request, hasRequest := requests[name]
	ratio, hasRatio := item.MaxLimitRequestRatio[name]
	above := func(both bool, low, high resource.Quantity, lowName, highName, part string, value resource.Quantity) {
		if both && low.Cmp(high) > 0 {
			errs = append(errs, field.Invalid(key(part), value, fmt.Sprintf("%s value %s is greater than %s value %s", lowName, low.String(), highName, high.String())))
		}
	}
	above(hasLeast && hasMost, least, most, "min", "max", "min", least)
	above(hasRequest && hasLeast, least, request, "min", "default request", "defaultRequest", request)
	above(hasRequest && hasMost, request, most, "default request", "max", "defaultRequest", request)
	above(hasRequest && hasLimit, request, limit, "default request", "default limit", "defaultRequest", request)
	above(hasLimit && hasLeast, least, limit, "min", "default", "default", least)
	above(hasLimit && hasMost, limit, most, "default", "max", "default", most)
	if hasRatio && ratio.Cmp(resource.MustParse("1")) < 0 {
		errs = append(errs, field.Invalid(key("maxLimitRequestRatio"), ratio, fmt.Sprintf("ratio %s is less than 1", ratio.String())))
	}
	if hasRatio && hasLeast && hasMost {
		if given, highest := ratios(ratio, least, most); given > highest {
			errs = append(errs, field.Invalid(key("maxLimitRequestRatio"), ratio, fmt.Sprintf("ratio %s is greater than max/min = %f", ratio.String(), highest)))
		}
	}
	if !overcommit(name) && hasLimit && hasRequest && limit.Cmp(request) != 0 {
		errs = append(errs, field.Invalid(key("defaultRequest"), request, fmt.Sprintf("default value %s must equal to defaultRequest value %s in %s", limit.String(), request.String(), name)))
	}
	return errs
}

// ratios returns a ratio and most/least as numbers. It divides thousandths, so that 300m/100m is 3, unless a quantity is too large for that.
func ratios(ratio, least, most resource.Quantity) (given, highest float64) {
	if max(ratio.Value(), least.Value(), most.Value()) >= resource.MaxMilliValue {
		return float64(ratio.Value()), float64(most.Value()) / float64(least.Value())
	}
	return float64(ratio.MilliValue()) / 1000, float64(most.MilliValue()) / float64(least.MilliValue())
}
