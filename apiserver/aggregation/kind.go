package aggregation

import (
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const defaultPort = 443

// Type is the kind of APIServices, with its behaviour.
func Type() kind.Type[*APIService] {
	t := kind.Must(kind.Describe[*APIService](kind.Kind{
		Group: Group, Version: servedVersion, Name: "APIService", Categories: []string{"api-extensions"}, StoreJSON: true,
	}))
	return t.With(kind.Strategy{
		Status: true, StatusMetadata: kind.MetadataGenerateName, Generation: kind.GenerationNever, NeedsVersion: true,
		Default: func(obj kind.Instance) {
			if s := obj.(*APIService).Spec.Service; s != nil && s.Port == nil {
				s.Port = new(int32(defaultPort))
			}
		},
		Prepare: func(obj, old kind.Instance) {
			if s := obj.(*APIService); old == nil && s.Spec.Service == nil {
				s.Status = Status{}
				s.setAvailable(local(metav1.Now()))
			}
		},
		NameRule: func(string) []string { return nil }, // Validate says what the name must be
		Validate: func(obj, _ kind.Instance) field.ErrorList { return validate(obj.(*APIService)) },
		ValidateStatus: func(obj, _ kind.Instance) (errs field.ErrorList) {
			for i, c := range obj.(*APIService).Status.Conditions {
				switch c.Status {
				case metav1.ConditionTrue, metav1.ConditionFalse, metav1.ConditionUnknown:
				default:
					at := field.NewPath("status", "conditions").Index(i).Child("status")
					errs = append(errs, field.NotSupported(at, c.Status, []metav1.ConditionStatus{metav1.ConditionTrue, metav1.ConditionFalse, metav1.ConditionUnknown}))
				}
			}
			return errs
		},
		Columns: columns(),
	})
}

// local is the condition of what this server serves itself.
func local(now metav1.Time) Condition {
	return Condition{Status: metav1.ConditionTrue, LastTransitionTime: now, Reason: "Local", Message: "Local APIServices are always available"}
}

func validate(s *APIService) (errs field.ErrorList) {
	spec, at := s.Spec, field.NewPath("spec")
	errs = append(validateName(s.GenerateName, spec, "generateName"), validateName(s.Name, spec, "name")...)
	if spec.Group == "" && spec.Version != "v1" {
		errs = append(errs, field.Required(at.Child("group"), "only v1 may have an empty group and it better be legacy kube"))
	}
	if spec.Group != "" {
		for _, msg := range validation.IsDNS1123Subdomain(spec.Group) {
			errs = append(errs, field.Invalid(at.Child("group"), spec.Group, msg))
		}
	}
	for _, msg := range validation.IsDNS1035Label(spec.Version) {
		errs = append(errs, field.Invalid(at.Child("version"), spec.Version, msg))
	}
	if spec.GroupPriorityMinimum <= 0 || spec.GroupPriorityMinimum > 20000 {
		errs = append(errs, field.Invalid(at.Child("groupPriorityMinimum"), spec.GroupPriorityMinimum, "must be positive and less than 20000"))
	}
	if spec.VersionPriority <= 0 || spec.VersionPriority > 1000 {
		errs = append(errs, field.Invalid(at.Child("versionPriority"), spec.VersionPriority, "must be positive and less than 1000"))
	}
	if spec.Service == nil {
		if len(spec.CABundle) != 0 {
			errs = append(errs, field.Invalid(at.Child("caBundle"), fmt.Sprintf("%d bytes", len(spec.CABundle)), "local APIServices may not have a caBundle"))
		}
		if spec.InsecureSkipTLSVerify {
			errs = append(errs, field.Invalid(at.Child("insecureSkipTLSVerify"), true, "local APIServices may not have insecureSkipTLSVerify"))
		}
		return errs
	}
	return append(errs, validateService(spec, at)...)
}

// validateName checks a field of the metadata, if it is set.
func validateName(name string, spec Spec, key string) (errs field.ErrorList) {
	problems := content.IsPathSegmentName(name)
	if want := spec.Version + "." + spec.Group; len(problems) == 0 && name != "" && name != want {
		problems = []string{fmt.Sprintf("must be `spec.version+\".\"+spec.group`: %q", want)}
	}
	for _, p := range problems {
		errs = append(errs, field.Invalid(field.NewPath("metadata", key), name, p))
	}
	return errs
}

func validateService(spec Spec, at *field.Path) (errs field.ErrorList) {
	if spec.Group == Group && spec.Version == servedVersion {
		errs = append(errs, field.Forbidden(at.Child("service"), "APIServices are served here: with another server in their place nobody could change them back"))
	}
	if spec.Service.Namespace == "" {
		errs = append(errs, field.Required(at.Child("service", "namespace"), ""))
	}
	if spec.Service.Name == "" {
		errs = append(errs, field.Required(at.Child("service", "name"), ""))
	}
	if port := spec.Service.port(); len(validation.IsValidPortNum(port)) > 0 {
		errs = append(errs, field.Invalid(at.Child("service", "port"), port, "port is not valid: "+strings.Join(validation.IsValidPortNum(port), ", ")))
	}
	if spec.InsecureSkipTLSVerify && len(spec.CABundle) > 0 {
		errs = append(errs, field.Invalid(at.Child("insecureSkipTLSVerify"), true, "may not be true if caBundle is present"))
	}
	return errs
}

func (r *ServiceReference) port() int {
	if r.Port == nil {
		return defaultPort
	}
	return int(*r.Port)
}

func columns() []kind.Column {
	return []kind.Column{
		{Name: "Name", Format: "name", Description: "Name of the object", Cell: func(obj kind.Instance, _ time.Time) any { return obj.GetName() }},
		{Name: "Service", Description: "The Service behind which the server is", Cell: func(obj kind.Instance, _ time.Time) any {
			if s := obj.(*APIService).Spec.Service; s != nil {
				return s.Namespace + "/" + s.Name
			}
			return "Local"
		}},
		{Name: "Available", Description: "Whether the server answers", Cell: func(obj kind.Instance, _ time.Time) any {
			c := obj.(*APIService).available()
			switch {
			case c == nil:
				return string(metav1.ConditionUnknown)
			case c.Status != metav1.ConditionTrue && c.Reason != "":
				return fmt.Sprintf("%s (%s)", c.Status, c.Reason)
			}
			return string(c.Status)
		}},
		{Name: "Age", Description: "Time since creation", Cell: func(obj kind.Instance, now time.Time) any {
			if t := obj.GetCreationTimestamp(); !t.IsZero() {
				return duration.HumanDuration(now.Sub(t.Time))
			}
			return "<unknown>"
		}},
	}
}
