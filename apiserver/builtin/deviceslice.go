package builtin

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/validate"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func deviceTaintRules() behaviour[*resourcev1.DeviceTaintRule] {
	type rule = resourcev1.DeviceTaintRule
	return behaviour[*rule]{
		defaults: func(r *rule) { setPtr(&r.Spec.Taint.TimeAdded, metav1.Now().Rfc3339Copy()) },
		prepare: func(r, old *rule) {
			if t := &r.Spec.Taint; old != nil && t.Effect != old.Spec.Taint.Effect && t.TimeAdded.Equal(old.Spec.Taint.TimeAdded) {
				t.TimeAdded = new(metav1.Now().Rfc3339Copy())
			}
		},
		status: true,
		validate: func(r, _ *rule) (errs field.ErrorList) {
			if s, at := r.Spec.DeviceSelector, field.NewPath("spec", "deviceSelector"); s != nil {
				if s.Driver != nil {
					errs = driverName(*s.Driver, at.Child("driver"))
				}
				if s.Pool != nil {
					errs = append(errs, validatePoolName(*s.Pool, at.Child("pool"))...)
				}
				if s.Device != nil {
					errs = append(errs, checkName(*s.Device, at.Child("device"), dnsLabel)...)
				}
			}
			return append(errs, validateDeviceTaint(&r.Spec.Taint, field.NewPath("spec", "taint"))...)
		},
		validateStatus: func(r, _ *rule) field.ErrorList {
			return validateFewConditions(r.Status.Conditions, resourcev1.DeviceTaintRuleStatusMaxConditions, field.NewPath("status", "conditions"))
		},
		columns: []kind.Column{
			nameColumn(),
			text("Key", "Key of the taint", func(r *rule) string { return r.Spec.Taint.Key }),
			text("Value", "Value of the taint", func(r *rule) string { return r.Spec.Taint.Value }),
			text("Effect", "What it does to pods", func(r *rule) string { return string(r.Spec.Taint.Effect) }),
			column("TimeAdded", "Time since it was added", func(r *rule, now time.Time) any {
				if r.Spec.Taint.TimeAdded == nil {
					return ""
				}
				return age(*r.Spec.Taint.TimeAdded, now)
			}),
			ageColumn(),
		},
	}
}

func validateFewConditions(list []metav1.Condition, limit int, at *field.Path) field.ErrorList {
	errs := metav1validation.ValidateConditions(list, at)
	if len(list) > limit {
		errs = append(errs, field.TooMany(at, len(list), limit))
	}
	return errs
}

func resourceSlices() behaviour[*resourcev1.ResourceSlice] {
	type slice = resourcev1.ResourceSlice
	return behaviour[*slice]{
		generation: kind.GenerationAlways,
		prepare:    prepareSlice,
		validate:   validateResourceSlice,
		warnings: func(s, _ *slice) []string {
			if s.Spec.Driver == strings.ToLower(s.Spec.Driver) {
				return nil
			}
			return []string{fmt.Sprintf("spec.driver: driver names should be lowercase; %q contains uppercase characters", s.Spec.Driver)}
		},
		fields: map[string]func(*slice) string{
			"spec.nodeName":  func(s *slice) string { return deref(s.Spec.NodeName) },
			"spec.driver":    func(s *slice) string { return s.Spec.Driver },
			"spec.pool.name": func(s *slice) string { return s.Spec.Pool.Name },
		},
		columns: []kind.Column{
			nameColumn(),
			text("Node", "Where the devices are", func(s *slice) string { return deref(s.Spec.NodeName) }),
			text("Driver", "Whose devices they are", func(s *slice) string { return s.Spec.Driver }),
			text("Pool", "Pool that they belong to", func(s *slice) string { return s.Spec.Pool.Name }),
			ageColumn(),
		},
	}
}

// prepareSlice records when the devices' taints were added.
func prepareSlice(s, old *resourcev1.ResourceSlice) {
	now := metav1.Now().Rfc3339Copy()
	for i := range s.Spec.Devices {
		for j := range s.Spec.Devices[i].Taints {
			if t := &s.Spec.Devices[i].Taints[j]; t.TimeAdded == nil {
				t.TimeAdded = cmp.Or(taintedSince(old, s.Spec.Devices[i].Name, t), &now)
			}
		}
	}
}

// taintedSince returns when a device got a taint that it already had, or nil if the taint is new.
func taintedSince(s *resourcev1.ResourceSlice, device string, taint *resourcev1.DeviceTaint) *metav1.Time {
	for _, t := range deref(deviceNamed(s, device)).Taints {
		if t.Key == taint.Key && t.Value == taint.Value && t.Effect == taint.Effect {
			return t.TimeAdded.DeepCopy()
		}
	}
	return nil
}

func validatePoolName(name string, at *field.Path) (errs field.ErrorList) {
	if name == "" {
		return field.ErrorList{field.Required(at, "")}
	}
	if len(name) > resourcev1.PoolNameMaxLength {
		errs = append(errs, field.TooLong(at, "", resourcev1.PoolNameMaxLength))
	}
	for part := range strings.SplitSeq(name, "/") {
		errs = append(errs, checkName(part, at, dnsSubdomain)...)
	}
	return errs
}

func validateResourceSlice(s, old *resourcev1.ResourceSlice) field.ErrorList {
	at, spec := field.NewPath("spec"), &s.Spec
	pool := at.Child("pool")
	errs := append(driverName(spec.Driver, at.Child("driver")), validatePoolName(spec.Pool.Name, pool.Child("name"))...)
	if n := spec.Pool.ResourceSliceCount; n <= 0 {
		errs = append(errs, field.Invalid(pool.Child("resourceSliceCount"), n, "must be greater than zero"))
	}
	if n := spec.Pool.Generation; n < 0 {
		errs = append(errs, field.Invalid(pool.Child("generation"), n, "must be greater than or equal to zero"))
	}
	if old != nil {
		errs = append(errs, immutable(spec.Pool.Name, old.Spec.Pool.Name, pool.Child("name"))...)
		errs = append(errs, immutable(spec.Driver, old.Spec.Driver, at.Child("driver"))...)
		errs = append(errs, immutable(spec.NodeName, old.Spec.NodeName, at.Child("nodeName"))...)
	}
	errs = append(errs, validateSliceNodes(spec, at)...)
	if spec.SharedCounters != nil && spec.Devices != nil {
		errs = append(errs, field.Invalid(at, "", "only one of `sharedCounters` or `devices` is allowed"))
	}
	limit := resourcev1.ResourceSliceMaxDevices
	if slices.ContainsFunc(spec.Devices, func(d resourcev1.Device) bool { return len(d.Taints)+len(d.ConsumesCounters) > 0 }) {
		limit = resourcev1.ResourceSliceMaxDevicesWithAdvancedFeatures
	}
	if len(spec.Devices) > limit { // setOf skips the devices
		for i := range spec.Devices {
			errs = append(errs, validateDeviceShape(&spec.Devices[i], at.Child("devices").Index(i))...)
		}
	}
	return slices.Concat(errs,
		setOf(spec.Devices, limit, at.Child("devices"), func(d *resourcev1.Device, at *field.Path) field.ErrorList {
			return append(validateDevice(d, deviceNamed(old, d.Name), at), validateDeviceNodes(d, deref(spec.PerDeviceNodeSelection), at)...)
		}, func(d *resourcev1.Device) string { return d.Name }, showKey),
		setOf(spec.SharedCounters, resourcev1.ResourceSliceMaxCounterSets, at.Child("sharedCounters"), func(c *resourcev1.CounterSet, at *field.Path) field.ErrorList {
			return append(needFormat(validate.ShortName, c.Name, at.Child("name")), validateCounters(c.Counters, at.Child("counters"))...)
		}, func(c *resourcev1.CounterSet) string { return c.Name }, showItem))
}

func validateCounters[C any](counters map[string]C, at *field.Path) (errs field.ErrorList) {
	if len(counters) == 0 {
		return field.ErrorList{field.Required(at, "")}
	}
	if len(counters) > resourcev1.ResourceSliceMaxCountersPerCounterSet {
		errs = append(errs, field.TooMany(at, len(counters), resourcev1.ResourceSliceMaxCountersPerCounterSet))
	}
	for name := range sorted(counters) {
		errs = append(errs, format(validate.ShortName, &name, at)...)
	}
	return errs
}

// deviceNamed returns a device of a slice, or nil if there is no such device or no slice.
func deviceNamed(s *resourcev1.ResourceSlice, name string) *resourcev1.Device {
	if s == nil {
		return nil
	}
	i := slices.IndexFunc(s.Spec.Devices, func(d resourcev1.Device) bool { return d.Name == name })
	if i < 0 {
		return nil
	}
	return &s.Spec.Devices[i]
}

func validateDevice(d, old *resourcev1.Device, at *field.Path) field.ErrorList {
	errs := checkName(d.Name, at.Child("name"), dnsLabel)
	if n, limit := len(d.Attributes)+len(d.Capacity), resourcev1.ResourceSliceMaxAttributesAndCapacitiesPerDevice; n > limit {
		errs = append(errs, field.Invalid(at, n, fmt.Sprintf("the total number of attributes and capacities must not exceed %d", limit)))
	}
	values := 0
	for name, a := range sorted(d.Attributes) {
		values += max(1, len(a.IntValues)+len(a.BoolValues)+len(a.StringValues)+len(a.VersionValues))
		errs = append(errs, validateAttributeName(name, at.Child("attributes"))...)
		errs = append(errs, validateDeviceAttribute(&a, name, at.Child("attributes"))...)
	}
	if limit := resourcev1.ResourceSliceMaxAttributeValuesPerDevice; values > limit {
		errs = append(errs, field.Invalid(at, values, fmt.Sprintf("the total number of attribute values must not exceed %d", limit)))
	}
	if old == nil || !same(d.Capacity, old.Capacity) { // even if allowMultipleAllocations changes
		errs = append(errs, validateDeviceCapacity(d, at.Child("capacity"))...)
	}
	return slices.Concat(errs, validateDeviceShape(d, at),
		eachOf(d.Taints, resourcev1.DeviceTaintsMaxLength, at.Child("taints"), validateDeviceTaint),
		validateBindingConditions(d.BindingConditions, d.BindingFailureConditions, at))
}

// validateDeviceShape performs the checks that kube-apiserver makes even if there are too many devices or taints.
func validateDeviceShape(d *resourcev1.Device, at *field.Path) (errs field.ErrorList) {
	for name, a := range sorted(d.Attributes) {
		errs = append(errs, validateOneValue(&a, at.Child("attributes").Key(string(name)))...)
	}
	for i, t := range d.Taints {
		errs = append(errs, validateDeviceEffect(t.Effect, at.Child("taints").Index(i))...)
	}
	if n, limit := len(d.BindingConditions), resourcev1.BindingConditionsMaxSize; n > limit {
		errs = append(errs, field.TooMany(at.Child("bindingConditions"), n, limit))
	}
	if n, limit := len(d.BindingFailureConditions), resourcev1.BindingFailureConditionsMaxSize; n > limit {
		errs = append(errs, field.TooMany(at.Child("bindingFailureConditions"), n, limit))
	}
	return append(errs, setOf(d.ConsumesCounters, resourcev1.ResourceSliceMaxDeviceCounterConsumptionsPerDevice, at.Child("consumesCounters"),
		func(c *resourcev1.DeviceCounterConsumption, at *field.Path) field.ErrorList {
			return append(needFormat(validate.ShortName, c.CounterSet, at.Child("counterSet")), validateCounters(c.Counters, at.Child("counters"))...)
		}, func(c *resourcev1.DeviceCounterConsumption) string { return c.CounterSet }, showItem)...)
}

func validateDeviceCapacity(d *resourcev1.Device, at *field.Path) (errs field.ErrorList) {
	for name, c := range sorted(d.Capacity) {
		errs = append(errs, validateAttributeName(name, at)...)
		switch policy := at.Key(attributeKey(name)).Child("requestPolicy"); {
		case c.RequestPolicy == nil:
		case deref(d.AllowMultipleAllocations):
			errs = append(errs, validateRequestPolicy(c.RequestPolicy.DeepCopy(), c.Value.DeepCopy(), policy)...) // comparing a quantity modifies it
		default:
			errs = append(errs, field.Forbidden(policy, "allowMultipleAllocations must be true"))
		}
	}
	return errs
}

// attributeKey returns a name for the path of an error. It omits the middle of one that is too long to be valid.
func attributeKey(name resourcev1.QualifiedName) string {
	const limit = resourcev1.DeviceMaxDomainLength + len("/") + resourcev1.DeviceMaxIDLength
	const kept = limit - len("...")
	if len(name) <= limit {
		return string(name)
	}
	return string(name[:kept-kept/2] + "..." + name[len(name)-kept/2:])
}

// validateAttributeName checks a C identifier with an optional domain before it.
func validateAttributeName(name resourcev1.QualifiedName, at *field.Path) (errs field.ErrorList) {
	id := string(name)
	if domain, rest, qualified := strings.Cut(id, "/"); qualified {
		if strings.Contains(rest, "/") {
			return nil // kube-apiserver accepts it
		}
		errs = driverName(domain, at)
		if domain == "" {
			errs = field.ErrorList{field.Invalid(at, "", "the domain must not be empty")}
		}
		if id = rest; id == "" {
			return append(errs, field.Invalid(at, "", "the name must not be empty"))
		}
	}
	if len(id) > resourcev1.DeviceMaxIDLength {
		errs = append(errs, field.TooLong(at, "", resourcev1.DeviceMaxIDLength))
	}
	return append(errs, checkName(id, at, content.IsCIdentifier)...)
}

func validateBindingConditions(success, failure []string, parent *field.Path) field.ErrorList {
	at, failureAt := parent.Child("bindingConditions"), parent.Child("bindingFailureConditions")
	name := func(name *string, at *field.Path) field.ErrorList {
		return checkName(*name, at, validation.IsQualifiedName)
	}
	errs := slices.Concat(
		eachOf(success, resourcev1.BindingConditionsMaxSize, at, name), duplicates(success, at, itself, showKey),
		eachOf(failure, resourcev1.BindingFailureConditionsMaxSize, failureAt, name), duplicates(failure, failureAt, itself, showKey))
	for i, c := range failure {
		if slices.Contains(success, c) {
			errs = append(errs, field.Invalid(failureAt.Index(i), c, "bindingFailureConditions must not overlap with bindingConditions"))
		}
	}
	switch {
	case len(success) == 0 && len(failure) > 0:
		errs = append(errs, field.Invalid(at, success, "bindingConditions are required to use bindingFailureConditions"))
	case len(failure) == 0 && len(success) > 0:
		errs = append(errs, field.Invalid(failureAt, failure, "bindingFailureConditions are required to use bindingConditions"))
	}
	return errs
}

func validateDeviceTaint(t *resourcev1.DeviceTaint, at *field.Path) field.ErrorList {
	return slices.Concat(checkName(t.Key, at.Child("key"), validation.IsQualifiedName), mayName(t.Value, at.Child("value"), validation.IsValidLabelValue), validateDeviceEffect(t.Effect, at))
}

func validateDeviceEffect(effect resourcev1.DeviceTaintEffect, parent *field.Path) field.ErrorList {
	return oneOf(effect, parent.Child("effect"), resourcev1.DeviceTaintEffectNoExecute, resourcev1.DeviceTaintEffectNoSchedule, resourcev1.DeviceTaintEffectNone)
}

// valueFields returns the names of the fields of an attribute that are set.
func valueFields(a *resourcev1.DeviceAttribute) (given []string) {
	for i, is := range []bool{
		a.IntValue != nil, a.BoolValue != nil, a.StringValue != nil, a.VersionValue != nil, len(a.IntValues) > 0, len(a.BoolValues) > 0, len(a.StringValues) > 0, len(a.VersionValues) > 0,
	} {
		if is {
			given = append(given, []string{"int", "bool", "string", "version", "ints", "bools", "strings", "versions"}[i])
		}
	}
	return given
}

func validateOneValue(a *resourcev1.DeviceAttribute, at *field.Path) field.ErrorList {
	const members = "`int`, `bool`, `string`, `version`, `ints`, `bools`, `strings`, `versions`"
	switch given := valueFields(a); len(given) {
	case 0:
		return field.ErrorList{field.Invalid(at, "", "must specify one of: "+members)}
	case 1:
		return nil
	default:
		return field.ErrorList{field.Invalid(at, "{"+strings.Join(given, ", ")+"}", "must specify exactly one of: "+members)}
	}
}

// semanticVersion is the grammar of semver.org 2.0.0, which puts no bound on numbers.
var semanticVersion = func() *regexp.Regexp {
	const number, build = `(0|[1-9]\d*)`, `[\dA-Za-z-]+`
	const pre = `(` + number + `|\d*[A-Za-z-][\dA-Za-z-]*)`
	return regexp.MustCompile(fmt.Sprintf(`^%[1]s(\.%[1]s){2}(-%[2]s(\.%[2]s)*)?(\+%[3]s(\.%[3]s)*)?$`, number, pre, build))
}()

// validateDeviceAttribute checks the strings and versions of an attribute.
func validateDeviceAttribute(a *resourcev1.DeviceAttribute, name resourcev1.QualifiedName, parent *field.Path) (errs field.ErrorList) {
	at := parent.Key(attributeKey(name))
	if given := valueFields(a); len(given) != 1 && attributeKey(name) != string(name) { // kube-apiserver reports it under the shortened key too
		var value any = ""
		if len(given) > 1 {
			value = gonames.Of(*a)
		}
		errs = append(errs, field.Invalid(at, value, "exactly one value must be specified"))
	}
	check := func(v string, at *field.Path, version bool) {
		if version && !semanticVersion.MatchString(v) {
			errs = append(errs, field.Invalid(at, v, "must be a string compatible with semver.org spec 2.0.0"))
		}
		if len(v) > resourcev1.DeviceAttributeMaxValueLength {
			errs = append(errs, field.TooLong(at, "", resourcev1.DeviceAttributeMaxValueLength))
		}
	}
	check(deref(a.StringValue), at.Child("string"), false)
	check(deref(a.VersionValue), at.Child("version"), a.VersionValue != nil)
	for i, v := range a.StringValues {
		check(v, at.Child("strings").Index(i), false)
	}
	for i, v := range a.VersionValues {
		check(v, at.Child("versions").Index(i), true)
	}
	return errs
}

// validateDeviceNodes requires one node selection if the slice leaves that to its devices, and none otherwise.
func validateDeviceNodes(d *resourcev1.Device, perDevice bool, at *field.Path) (errs field.ErrorList) {
	if !perDevice {
		if d.NodeName == nil && d.NodeSelector == nil && d.AllNodes == nil {
			return nil
		}
		return field.ErrorList{field.Invalid(at, nil, "`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to true in the ResourceSlice spec")}
	}
	var given []string
	if deref(d.NodeName) != "" {
		given, errs = append(given, "`nodeName`"), checkName(*d.NodeName, at.Child("nodeName"), dnsSubdomain)
	} else if d.NodeName != nil {
		errs = append(errs, field.Invalid(at.Child("nodeName"), "", "must not be empty"))
	}
	if d.NodeSelector != nil {
		given, errs = append(given, "`nodeSelector`"), append(errs, validateNodeSelector(d.NodeSelector, at.Child("nodeSelector"))...)
	}
	if deref(d.AllNodes) {
		given = append(given, "`allNodes`")
	} else if d.AllNodes != nil {
		errs = append(errs, field.Invalid(at.Child("allNodes"), false, "must be either unset or set to true"))
	}
	const one = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when `perDeviceNodeSelection` is set to true in the ResourceSlice spec"
	if len(given) == 0 {
		errs = append(errs, field.Required(at, one))
	} else if len(given) > 1 {
		errs = append(errs, field.Invalid(at, "{"+strings.Join(given, ", ")+"}", one))
	}
	return errs
}

// validateSliceNodes requires exactly one way of specifying the nodes from which the devices can be used.
func validateSliceNodes(s *resourcev1.ResourceSliceSpec, at *field.Path) field.ErrorList {
	const one = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required"
	var errs field.ErrorList
	var given []string
	if s.NodeName != nil && *s.NodeName == "" {
		errs = append(errs, field.Invalid(at.Child("nodeName"), "", "must be either unset or set to a non-empty string"))
	} else if s.NodeName != nil {
		given = append(given, "`nodeName`")
		errs = append(errs, checkName(*s.NodeName, at.Child("nodeName"), dnsSubdomain)...)
	}
	if s.NodeSelector != nil {
		given = append(given, "`nodeSelector`")
		errs = append(errs, validateNodeSelector(s.NodeSelector, at.Child("nodeSelector"))...)
		if len(s.NodeSelector.NodeSelectorTerms) != 1 {
			errs = append(errs, field.Invalid(at.Child("nodeSelector", "nodeSelectorTerms"), gonames.Of(s.NodeSelector.NodeSelectorTerms), "must have exactly one node selector term"))
		}
	}
	for _, flag := range []struct {
		name  string
		value *bool
	}{{"allNodes", s.AllNodes}, {"perDeviceNodeSelection", s.PerDeviceNodeSelection}} {
		if flag.value != nil && *flag.value {
			given = append(given, "`"+flag.name+"`")
		} else if flag.value != nil {
			errs = append(errs, field.Invalid(at.Child(flag.name), false, "must be either unset or set to true"))
		}
	}
	switch len(given) {
	case 0:
		errs = append(errs, field.Required(at, one))
	case 1:
	default:
		errs = append(errs, field.Invalid(at, "{"+strings.Join(given, ", ")+"}", one+", but multiple fields are set"))
	}
	return errs
}
