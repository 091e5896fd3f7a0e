package builtin

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/validate"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func deviceClasses() behaviour[*resourcev1.DeviceClass] {
	check := newSelectorCheck()
	return behaviour[*resourcev1.DeviceClass]{
		name:       longName,
		generation: kind.GenerationAlways,
		validate: func(c, old *resourcev1.DeviceClass) field.ErrorList {
			at := field.NewPath("spec")
			var errs field.ErrorList
			if old == nil || !same(c.Spec.Selectors, old.Spec.Selectors) { // stored expressions stay valid
				errs = check(c.Spec.Selectors, at.Child("selectors"))
			}
			errs = append(errs, eachOf(c.Spec.Config, resourcev1.DeviceConfigMaxSize, at.Child("config"), func(c *resourcev1.DeviceClassConfiguration, at *field.Path) field.ErrorList {
				return validateDeviceConfig(c.Opaque, at)
			})...)
			return append(errs, format(validate.ExtendedResourceName, c.Spec.ExtendedResourceName, at.Child("extendedResourceName"))...)
		},
		columns: []kind.Column{nameColumn(), ageColumn()},
	}
}

func resourceClaims() behaviour[*resourcev1.ResourceClaim] {
	type claim = resourcev1.ResourceClaim
	check := newSelectorCheck()
	return behaviour[*claim]{
		defaults: func(c *claim) {
			defaultDeviceClaim(&c.Spec.Devices)
			if a := c.Status.Allocation; a != nil {
				for i := range a.Devices.Results {
					defaultDeviceTolerations(a.Devices.Results[i].Tolerations)
				}
			}
		},
		validate: func(c, old *claim) field.ErrorList {
			if old != nil {
				return fixed(c.Spec, old.Spec, field.NewPath("spec"))
			}
			return validateDeviceClaim(&c.Spec.Devices, field.NewPath("spec", "devices"), check)
		},
		prepareStatus:  dropDeallocatedDevices,
		validateStatus: validateResourceClaimStatus,
		status:         true,
		generation:     kind.GenerationNever,
		columns: []kind.Column{
			nameColumn(),
			text("State", "Whether it is allocated and in use", func(c *claim) string {
				var states []string
				if c.DeletionTimestamp != nil {
					states = append(states, "deleted")
				}
				switch {
				case c.Status.Allocation != nil:
					states = append(states, "allocated")
					if len(c.Status.ReservedFor) > 0 {
						states = append(states, "reserved")
					}
				case c.DeletionTimestamp == nil:
					states = append(states, "pending")
				}
				return strings.Join(states, ",")
			}),
			ageColumn(),
		},
	}
}

func resourceClaimTemplates() behaviour[*resourcev1.ResourceClaimTemplate] {
	type template = resourcev1.ResourceClaimTemplate
	check := newSelectorCheck()
	return behaviour[*template]{
		defaults: func(t *template) { defaultDeviceClaim(&t.Spec.Spec.Devices) },
		validate: func(t, old *template) field.ErrorList {
			at := field.NewPath("spec")
			errs := append(validateLabelsOnly(&t.Spec.ObjectMeta, at.Child("metadata")), validateDeviceClaim(&t.Spec.Spec.Devices, at.Child("spec", "devices"), check)...)
			if old != nil {
				errs = append(errs, immutable(t.Spec, old.Spec, at)...)
			}
			return errs
		},
		columns: []kind.Column{nameColumn(), ageColumn()},
	}
}

// validateLabelsOnly checks the metadata of a template that may have only labels and annotations.
func validateLabelsOnly(m *metav1.ObjectMeta, at *field.Path) field.ErrorList {
	errs := append(apivalidation.ValidateAnnotations(m.Annotations, at.Child("annotations")), metav1validation.ValidateLabels(m.Labels, at.Child("labels"))...)
	for f, v := range reflect.ValueOf(*m).Fields() {
		if f.Name != "Labels" && f.Name != "Annotations" && !v.IsZero() {
			errs = append(errs, field.Forbidden(at.Child(strings.ToLower(f.Name[:1])+f.Name[1:]), "cannot be set"))
		}
	}
	return errs
}

func defaultDeviceClaim(d *resourcev1.DeviceClaim) {
	fill := func(mode *resourcev1.DeviceAllocationMode, count *int64, tolerations []resourcev1.DeviceToleration) {
		set(mode, resourcev1.DeviceAllocationModeExactCount)
		if *mode == resourcev1.DeviceAllocationModeExactCount {
			set(count, 1)
		}
		defaultDeviceTolerations(tolerations)
	}
	for i := range d.Requests {
		if e := d.Requests[i].Exactly; e != nil {
			fill(&e.AllocationMode, &e.Count, e.Tolerations)
		}
		for j := range d.Requests[i].FirstAvailable {
			r := &d.Requests[i].FirstAvailable[j]
			fill(&r.AllocationMode, &r.Count, r.Tolerations)
		}
	}
}

func defaultDeviceTolerations(list []resourcev1.DeviceToleration) {
	for i := range list {
		set(&list[i].Operator, resourcev1.DeviceTolerationOpEqual)
	}
}

// requestNames are the names of a claim's requests, and "request/subrequest" for its subrequests.
type requestNames map[string]bool

func requestNamesOf(d *resourcev1.DeviceClaim) requestNames {
	names := requestNames{}
	for _, r := range slices.Backward(d.Requests) {
		if names[r.Name] { // Of duplicates, the last one counts.
			continue
		}
		names[r.Name] = true
		for _, sub := range r.FirstAvailable {
			names[r.Name+"/"+sub.Name] = true
		}
	}
	return names
}

func (n requestNames) validate(name *string, at *field.Path) (errs field.ErrorList) {
	parts := strings.Split(*name, "/")
	if len(parts) <= 2 {
		for _, part := range parts {
			errs = append(errs, checkName(part, at, dnsLabel)...)
		}
	}
	if len(parts) > 2 || !n[*name] {
		errs = append(errs, field.Invalid(at, *name, "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"))
	}
	return errs
}

func (n requestNames) validateAll(names []string, at *field.Path) field.ErrorList {
	return setOf(names, resourcev1.DeviceRequestsMaxSize, at, n.validate, itself, showItem)
}

func validateDeviceClaim(d *resourcev1.DeviceClaim, at *field.Path, check selectorCheck) field.ErrorList {
	names := requestNamesOf(d)
	return slices.Concat(
		setOf(d.Requests, resourcev1.DeviceRequestsMaxSize, at.Child("requests"),
			func(r *resourcev1.DeviceRequest, at *field.Path) field.ErrorList {
				return validateDeviceRequest(r, at, check)
			},
			func(r *resourcev1.DeviceRequest) string { return r.Name }, showItem),
		eachOf(d.Constraints, resourcev1.DeviceConstraintsMaxSize, at.Child("constraints"), func(c *resourcev1.DeviceConstraint, at *field.Path) field.ErrorList {
			errs := slices.Concat(
				names.validateAll(c.Requests, at.Child("requests")),
				format(validate.ResourceFullyQualifiedName, c.MatchAttribute, at.Child("matchAttribute")),
				format(validate.ResourceFullyQualifiedName, c.DistinctAttribute, at.Child("distinctAttribute")))
			if c.MatchAttribute == nil && c.DistinctAttribute == nil {
				errs = append(errs, field.Required(at, `exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set`))
			}
			return errs
		}),
		eachOf(d.Config, resourcev1.DeviceConfigMaxSize, at.Child("config"), func(c *resourcev1.DeviceClaimConfiguration, at *field.Path) field.ErrorList {
			return append(names.validateAll(c.Requests, at.Child("requests")), validateDeviceConfig(c.Opaque, at)...)
		}))
}

func validateDeviceRequest(r *resourcev1.DeviceRequest, at *field.Path, check selectorCheck) field.ErrorList {
	const one = "exactly one of `exactly` or `firstAvailable` is required"
	errs := checkName(r.Name, at.Child("name"), dnsLabel)
	name := func(s *resourcev1.DeviceSubRequest) string { return s.Name }
	switch e := r.Exactly; {
	case e == nil && len(r.FirstAvailable) == 0:
		return append(errs, field.Required(at, one))
	case e != nil && len(r.FirstAvailable) > 0:
		errs = append(errs, field.Invalid(at, nil, one+", but multiple fields are set"))
		errs = append(errs, validateDeclared(e.AllocationMode, e.Selectors, e.Tolerations, at.Child("exactly"))...)
		return append(errs, setOf(r.FirstAvailable, resourcev1.FirstAvailableDeviceRequestMaxSize, at.Child("firstAvailable"),
			func(s *resourcev1.DeviceSubRequest, at *field.Path) field.ErrorList {
				return append(needFormat(validate.LongName, s.DeviceClassName, at.Child("deviceClassName")), validateDeclared(s.AllocationMode, s.Selectors, s.Tolerations, at)...)
			}, name, showItem)...)
	case e != nil:
		at = at.Child("exactly")
		return slices.Concat(errs, needName(e.DeviceClassName, at.Child("deviceClassName"), dnsSubdomain), check(e.Selectors, at.Child("selectors")),
			validateDeviceCount(e.AllocationMode, e.Count, at), validateDeviceTolerations(e.Tolerations, at))
	}
	return append(errs, setOf(r.FirstAvailable, resourcev1.FirstAvailableDeviceRequestMaxSize, at.Child("firstAvailable"),
		func(s *resourcev1.DeviceSubRequest, at *field.Path) field.ErrorList {
			return slices.Concat(checkName(s.Name, at.Child("name"), dnsLabel), needFormat(validate.LongName, s.DeviceClassName, at.Child("deviceClassName")),
				check(s.Selectors, at.Child("selectors")), validateDeviceCount(s.AllocationMode, s.Count, at), validateDeviceTolerations(s.Tolerations, at))
		}, name, showItem)...)
}

func validateDeviceCount(mode resourcev1.DeviceAllocationMode, count int64, at *field.Path) field.ErrorList {
	switch {
	case mode == resourcev1.DeviceAllocationModeAll && count != 0:
		return field.ErrorList{field.Invalid(at.Child("count"), count, fmt.Sprintf("must not be specified when allocationMode is '%s'", mode))}
	case mode == resourcev1.DeviceAllocationModeExactCount && count <= 0:
		return field.ErrorList{field.Invalid(at.Child("count"), count, "must be greater than zero")}
	}
	return validateAllocationMode(mode, at)
}

// validateDeclared is the part of a request's rules that kube-apiserver checks declaratively, even in a request of both forms.
func validateDeclared(mode resourcev1.DeviceAllocationMode, selectors []resourcev1.DeviceSelector, tolerations []resourcev1.DeviceToleration, at *field.Path) field.ErrorList {
	errs := slices.DeleteFunc(validateDeviceTolerations(tolerations, at), func(e *field.Error) bool { return strings.HasSuffix(e.Field, ".value") })
	if len(selectors) > resourcev1.DeviceSelectorsMaxSize {
		errs = append(errs, field.TooMany(at.Child("selectors"), len(selectors), resourcev1.DeviceSelectorsMaxSize))
	}
	return append(errs, validateAllocationMode(mode, at)...)
}

func validateAllocationMode(mode resourcev1.DeviceAllocationMode, parent *field.Path) field.ErrorList {
	return supported(mode, parent.Child("allocationMode"), resourcev1.DeviceAllocationModeAll, resourcev1.DeviceAllocationModeExactCount)
}

func validateDeviceTolerations(list []resourcev1.DeviceToleration, parent *field.Path) (errs field.ErrorList) {
	for i, t := range list {
		at := parent.Child("tolerations").Index(i)
		errs = append(errs, mayName(t.Key, at.Child("key"), validation.IsQualifiedName)...)
		errs = append(errs, oneOf(t.Operator, at.Child("operator"), resourcev1.DeviceTolerationOpEqual, resourcev1.DeviceTolerationOpExists)...)
		switch {
		case t.Operator == resourcev1.DeviceTolerationOpEqual:
			errs = append(errs, checkName(t.Value, at.Child("value"), validation.IsValidLabelValue)...)
		case t.Operator == resourcev1.DeviceTolerationOpExists && t.Value != "":
			errs = append(errs, field.Invalid(at.Child("value"), t.Value, "must be empty for operator `Exists`"))
		}
		if t.Effect != "" {
			errs = append(errs, validateDeviceEffect(t.Effect, at)...)
		}
	}
	return errs
}

// validateConfigDriver checks a driver's name in a configuration or an allocation.
func validateConfigDriver(name string, at *field.Path) field.ErrorList {
	errs := needFormat(validate.LongNameCaseless, name, at) //nolint:staticcheck // Kubernetes keeps this format for driver names
	switch {
	case utf8.RuneCountInString(name) > resourcev1.DriverNameMaxLength:
		errs = append(errs, field.TooLongCharacters(at, name, resourcev1.DriverNameMaxLength))
	case len(name) > resourcev1.DriverNameMaxLength:
		errs = append(errs, field.TooLong(at, name, resourcev1.DriverNameMaxLength))
	}
	return errs
}

func validateDeviceConfig(c *resourcev1.OpaqueDeviceConfiguration, at *field.Path) field.ErrorList {
	at = at.Child("opaque")
	if c == nil {
		return field.ErrorList{field.Required(at, "")}
	}
	return append(validateConfigDriver(c.Driver, at.Child("driver")), validateJSONObject(&c.Parameters, resourcev1.OpaqueParametersMaxLength, at.Child("parameters"))...)
}

func validateJSONObject(raw *runtime.RawExtension, maxBytes int, at *field.Path) field.ErrorList {
	if len(raw.Raw) > maxBytes {
		return field.ErrorList{field.TooLong(at, "", maxBytes)}
	}
	var v any
	if err := json.Unmarshal(raw.Raw, &v); err != nil && len(raw.Raw) > 0 {
		return field.ErrorList{field.Invalid(at, "<value omitted>", "error parsing data as JSON: "+err.Error())}
	}
	switch v.(type) {
	case nil:
		return field.ErrorList{field.Required(at, "")}
	case map[string]any:
		return nil
	}
	return field.ErrorList{field.Invalid(at, "<value omitted>", "must be a valid JSON object")}
}
