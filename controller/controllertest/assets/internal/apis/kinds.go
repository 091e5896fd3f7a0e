package apis

import (
	"fmt"
	"slices"
	"strings"

	internalv1alpha1 "k8s.io/api/apiserverinternal/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	coordinationv1beta1 "k8s.io/api/coordination/v1beta1"
	resourcev1alpha3 "k8s.io/api/resource/v1alpha3"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The kinds in this file have no stable version.

func typed[T kind.Instance](validate func(obj, old T) field.ErrorList) func(obj, old kind.Instance) field.ErrorList {
	return func(obj, old kind.Instance) field.ErrorList {
		before, _ := old.(T)
		return validate(obj.(T), before)
	}
}

func invalid(at *field.Path, value any, messages []string) (errs field.ErrorList) {
	for _, m := range messages {
		errs = append(errs, field.Invalid(at, value, m))
	}
	return errs
}

func leaseCandidates() *kind.Kind {
	return kind.Must(kind.Describe[*coordinationv1beta1.LeaseCandidate](kind.Kind{
		Group: coordinationv1beta1.GroupName, Version: "v1beta1", Name: "LeaseCandidate", Namespaced: true,
		Strategy: kind.Strategy{NameRule: validation.IsConfigMapKey, CreateOnUpdate: true, NeedsVersion: true, Validate: typed(validateLeaseCandidate)},
	})).Kind()
}

func validateLeaseCandidate(c, old *coordinationv1beta1.LeaseCandidate) (errs field.ErrorList) {
	s, at := &c.Spec, field.NewPath("spec")
	parse := func(name, text string) *version.Version {
		v, err := version.ParseSemantic(text)
		if text != "" && (err != nil || text[0] == 'v') {
			errs = append(errs, field.Invalid(at.Child(name), text, "must be a valid semantic version"))
		}
		return v
	}
	if s.LeaseName == "" {
		errs = append(errs, field.Required(at.Child("leaseName"), ""))
	}
	emulation, binary := parse("emulationVersion", s.EmulationVersion), parse("binaryVersion", s.BinaryVersion)
	if s.BinaryVersion == "" {
		errs = append(errs, field.Required(at.Child("binaryVersion"), ""))
	}
	if binary != nil && emulation != nil && binary.LessThan(emulation) {
		errs = append(errs, field.Invalid(at.Child("binaryVersion"), s.BinaryVersion, "must be greater than or equal to `emulationVersion`"))
	}
	switch {
	case s.Strategy == "":
		errs = append(errs, field.Required(at.Child("strategy"), ""))
	case strings.Contains(string(s.Strategy), "/"):
		errs = append(errs, invalid(at.Child("strategy", "strategy"), s.Strategy, validation.IsQualifiedName(string(s.Strategy)))...)
	case s.Strategy != coordinationv1.OldestEmulationVersion:
		errs = append(errs, field.NotSupported(at.Child("strategy", "strategy"), s.Strategy, []coordinationv1.CoordinatedLeaseStrategy{coordinationv1.OldestEmulationVersion}))
	case emulation == nil:
		errs = append(errs, field.Required(at.Child("emulationVersion"), "must be specified when `strategy` is 'OldestEmulationVersion'"))
	}
	if old != nil {
		errs = append(errs, apivalidation.ValidateImmutableField(s.LeaseName, old.Spec.LeaseName, at.Child("leaseName"))...)
	}
	return errs
}

func storageVersions() *kind.Kind {
	return kind.Must(kind.Describe[*internalv1alpha1.StorageVersion](kind.Kind{
		Group: internalv1alpha1.GroupName, Version: "v1alpha1", Name: "StorageVersion",
		Strategy: kind.Strategy{
			Status: true, Generation: kind.GenerationNever, NeedsVersion: true, ValidateStatus: typed(validateStorageVersionStatus),
			NameRule: func(name string) []string {
				dot := strings.LastIndex(name, ".")
				if dot < 0 {
					return []string{"name must be in the form of <group>.<resource>"}
				}
				return append(validation.IsDNS1123Subdomain(name[:dot]), validation.IsDNS1035Label(name[dot+1:])...)
			},
		},
	})).Kind()
}

func validateStorageVersionStatus(v, _ *internalv1alpha1.StorageVersion) (errs field.ErrorList) {
	at, servers := field.NewPath("status"), v.Status.StorageVersions
	var encodings []string
	for i, s := range servers {
		here := at.Child("storageVersions").Index(i)
		if slices.ContainsFunc(servers[:i], func(o internalv1alpha1.ServerStorageVersion) bool { return o.APIServerID == s.APIServerID }) {
			errs = append(errs, field.Duplicate(here.Child("apiServerID"), s.APIServerID))
		}
		errs = append(errs, invalid(here.Child("apiServerID"), s.APIServerID, validation.IsDNS1123Subdomain(s.APIServerID))...)
		if !slices.Contains(s.DecodableVersions, s.EncodingVersion) {
			errs = append(errs, field.Invalid(here.Child("decodableVersions"), s.DecodableVersions, "decodableVersions must include encodingVersion "+s.EncodingVersion))
		}
		for j, served := range s.ServedVersions {
			if !slices.Contains(s.DecodableVersions, served) {
				errs = append(errs, field.Invalid(here.Child("servedVersions").Index(j), served,
					fmt.Sprintf("individual served version : %s must be included in decodableVersions : %s", served, s.DecodableVersions)))
			}
		}
		encodings = append(encodings, s.EncodingVersion)
	}
	encodings = slices.Compact(encodings)
	if common := v.Status.CommonEncodingVersion; (common != nil) != (len(encodings) == 1) || (common != nil && *common != encodings[0]) {
		errs = append(errs, field.Invalid(at.Child("commonEncodingVersion"), common, "must be the encoding version of all servers, or unset if they disagree"))
	}
	return errs
}

func poolStatusRequests() *kind.Kind {
	type request = resourcev1alpha3.ResourcePoolStatusRequest
	return kind.Must(kind.Describe[*request](kind.Kind{
		Group: resourcev1alpha3.GroupName, Version: "v1alpha3", Name: "ResourcePoolStatusRequest",
		Strategy: kind.Strategy{
			Status: true, Generation: kind.GenerationNever, AnswersDeleted: true, Validate: typed(validatePoolStatusRequest),
			Default: func(obj kind.Instance) {
				if s := &obj.(*request).Spec; s.Limit == nil {
					s.Limit = new(resourcev1alpha3.ResourcePoolStatusRequestLimitDefault)
				}
			},
			Prepare: func(obj, _ kind.Instance) { obj.(*request).Spec.DefaultPartitionTypeAttribute = nil }, // DRAPartitionableDevicesType is off
			ValidateStatus: typed(func(r, old *request) field.ErrorList {
				switch at := field.NewPath("status"); {
				case old.Status != nil:
					return apivalidation.ValidateImmutableField(r.Status, old.Status, at)
				case r.Status != nil:
					return metavalidation.ValidateConditions(r.Status.Conditions, at.Child("conditions"))
				}
				return nil
			}),
		},
	})).Kind()
}

func validatePoolStatusRequest(r, old *resourcev1alpha3.ResourcePoolStatusRequest) (errs field.ErrorList) {
	s, at := &r.Spec, field.NewPath("spec")
	switch {
	case old != nil:
		return apivalidation.ValidateImmutableField(r.Spec, old.Spec, at)
	case s.Driver == "":
		errs = append(errs, field.Required(at.Child("driver"), ""))
	default:
		errs = invalid(at.Child("driver"), s.Driver, validation.IsDNS1123Subdomain(strings.ToLower(s.Driver)))
	}
	if s.PoolName != nil {
		for segment := range strings.SplitSeq(*s.PoolName, "/") {
			errs = append(errs, invalid(at.Child("poolName"), *s.PoolName, validation.IsDNS1123Subdomain(segment))...)
		}
	}
	return append(errs, invalid(at.Child("limit"), *s.Limit, validation.IsInRange(int(*s.Limit), 1, 1000))...)
}
