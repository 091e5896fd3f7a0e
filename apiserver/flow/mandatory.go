package flow

import (
	"context"
	"fmt"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// mandatory names the FlowSchemas and the levels that are the same in every cluster: who repairs one is always served, and every request belongs
// somewhere.
func mandatory(name string) bool {
	return name == flowcontrolv1.FlowSchemaNameExempt || name == flowcontrolv1.FlowSchemaNameCatchAll
}

// fixed is what a level has to be, in place of what it is. What the exempt one takes of the others' seats is for the administrator to say.
func fixed(is, want *flowcontrolv1.PriorityLevelConfigurationSpec) flowcontrolv1.PriorityLevelConfigurationSpec {
	out := *want.DeepCopy()
	if out.Exempt != nil {
		out.Exempt = is.Exempt.DeepCopy()
	}
	return out
}

// Mandatory refuses changes of the FlowSchemas and PriorityLevelConfigurations exempt and catch-all, in kube-apiserver's words. They can be deleted, and
// a Gate that runs puts them back.
func Mandatory() admission.Plugin {
	return admission.Plugin{Name: "MandatoryFlowConfiguration", Validate: func(_ context.Context, r *admission.Request) error {
		if r.Verb == client.Delete || r.Subresource != "" || !mandatory(r.Name) {
			return nil
		}
		refuse := func(spec any, but string) error {
			return apierrors.NewInvalid(r.Kind.GroupVersionKind().GroupKind(), r.Name, field.ErrorList{
				field.Invalid(field.NewPath("spec"), gonames.Of(spec), fmt.Sprintf("spec of '%s'%s must equal the fixed value", r.Name, but)),
			})
		}
		switch obj := r.Object.(type) {
		case *flowcontrolv1.FlowSchema:
			for _, want := range Schemas() {
				if want.Name == r.Name && !equality.Semantic.DeepEqual(want.Spec, obj.Spec) {
					return refuse(obj.Spec, "")
				}
			}
		case *flowcontrolv1.PriorityLevelConfiguration:
			for _, want := range Levels() {
				if want.Name != r.Name || equality.Semantic.DeepEqual(fixed(&obj.Spec, &want.Spec), obj.Spec) {
					continue
				}
				if want.Spec.Exempt != nil {
					return refuse(obj.Spec, " except the 'spec.exempt' field")
				}
				return refuse(obj.Spec, "")
			}
		}
		return nil
	}}
}
