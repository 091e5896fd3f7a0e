package apis

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	admissionv1alpha1 "k8s.io/api/admissionregistration/v1alpha1"
	admissionv1beta1 "k8s.io/api/admissionregistration/v1beta1"
	certificatesv1beta1 "k8s.io/api/certificates/v1beta1"
	coordinationv1alpha2 "k8s.io/api/coordination/v1alpha2"
	resourcev1alpha3 "k8s.io/api/resource/v1alpha3"
	resourcev1beta1 "k8s.io/api/resource/v1beta1"
	resourcev1beta2 "k8s.io/api/resource/v1beta2"
	schedulingv1alpha3 "k8s.io/api/scheduling/v1alpha3"
	migrationv1beta1 "k8s.io/api/storagemigration/v1beta1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// versions returns an empty object of each further version, by group and version. Its Go type has the kind's name.
func versions() map[schema.GroupVersion][]kind.Instance {
	return map[schema.GroupVersion][]kind.Instance{
		admissionv1alpha1.SchemeGroupVersion:    {&admissionv1alpha1.MutatingAdmissionPolicy{}, &admissionv1alpha1.MutatingAdmissionPolicyBinding{}},
		admissionv1beta1.SchemeGroupVersion:     {&admissionv1beta1.MutatingAdmissionPolicy{}, &admissionv1beta1.MutatingAdmissionPolicyBinding{}},
		certificatesv1beta1.SchemeGroupVersion:  {&certificatesv1beta1.ClusterTrustBundle{}, &certificatesv1beta1.PodCertificateRequest{}},
		coordinationv1alpha2.SchemeGroupVersion: {&coordinationv1alpha2.LeaseCandidate{}},
		migrationv1beta1.SchemeGroupVersion:     {&migrationv1beta1.StorageVersionMigration{}},
		schedulingv1alpha3.SchemeGroupVersion:   {&schedulingv1alpha3.PodGroup{}, &schedulingv1alpha3.Workload{}},
		resourcev1alpha3.SchemeGroupVersion:     {&resourcev1alpha3.DeviceTaintRule{}},
		resourcev1beta1.SchemeGroupVersion: {
			&resourcev1beta1.DeviceClass{}, &resourcev1beta1.ResourceClaim{}, &resourcev1beta1.ResourceClaimTemplate{}, &resourcev1beta1.ResourceSlice{},
		},
		resourcev1beta2.SchemeGroupVersion: {
			&resourcev1beta2.DeviceClass{}, &resourcev1beta2.DeviceTaintRule{}, &resourcev1beta2.ResourceClaim{}, &resourcev1beta2.ResourceClaimTemplate{},
			&resourcev1beta2.ResourceSlice{},
		},
	}
}

// Kinds returns the built-in kinds together with the selected alpha and beta versions and kinds. It removes none: the
// server's own components need them, so hide those that Serves rejects from clients.
func (s *Selection) Kinds(builtIn []*kind.Kind) []*kind.Kind {
	stored := slices.Concat(builtIn, []*kind.Kind{leaseCandidates(), storageVersions(), poolStatusRequests()})
	all := slices.Clone(builtIn)
	for _, k := range stored[len(builtIn):] {
		if s.Serves(k.GroupVersionResource()) {
			all = append(all, k)
		}
	}
	for gv, objects := range versions() {
		for _, obj := range objects {
			goType := reflect.TypeOf(obj).Elem()
			for _, hub := range stored {
				isStorageVersion := hub.Hub == nil && hub.Group == gv.Group && hub.Name == goType.Name()
				if isStorageVersion && s.Serves(gv.WithResource(hub.Plural)) {
					all = append(all, newVersion(hub, gv, goType))
				}
			}
		}
	}
	slices.SortStableFunc(all[len(builtIn):], func(a, b *kind.Kind) int { return kind.CompareVersions(a.Version, b.Version) })
	return all
}

// newVersion returns a version of hub that inherits its behavior.
func newVersion(hub *kind.Kind, gv schema.GroupVersion, goType reflect.Type) *kind.Kind {
	k := &kind.Kind{
		Group: gv.Group, Version: gv.Version, Name: hub.Name, Plural: hub.Plural, ShortNames: hub.ShortNames, Categories: hub.Categories, Namespaced: hub.Namespaced,
		New: func() kind.Instance {
			obj := reflect.New(goType).Interface().(kind.Instance)
			obj.GetObjectKind().SetGroupVersionKind(gv.WithKind(hub.Name))
			return obj
		},
	}
	k.CreateOnUpdate, k.NeedsVersion, k.AnswersDeleted, k.Deprecation = hub.CreateOnUpdate, hub.NeedsVersion, hub.AnswersDeleted, deprecation(k)
	var up, down func(map[string]any)
	if gv == resourcev1beta1.SchemeGroupVersion {
		up, down = resourceToV1, resourceFromV1
	}
	k.Hub = &kind.Hub{Kind: hub, To: converter(hub, up), From: converter(k, down)}
	return k
}

// converter converts objects by way of their JSON, which reshape may change.
func converter(to *kind.Kind, reshape func(map[string]any)) func(context.Context, []kind.Instance) ([]kind.Instance, error) {
	return func(_ context.Context, in []kind.Instance) ([]kind.Instance, error) {
		out := make([]kind.Instance, len(in))
		for i, obj := range in {
			data, err := json.Marshal(obj)
			if err == nil && reshape != nil {
				var fields map[string]any
				if err = utiljson.Unmarshal(data, &fields); err == nil {
					reshape(fields)
					data, err = json.Marshal(fields)
				}
			}
			if err != nil {
				return nil, err
			}
			out[i] = to.New()
			if err := json.Unmarshal(data, out[i]); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
}

// deprecation returns kube-apiserver's warning for a version that is deprecated in 1.37.
func deprecation(k *kind.Kind) string {
	obj, ok := k.New().(interface {
		APILifecycleDeprecated() (major, minor int)
		APILifecycleRemoved() (major, minor int)
	})
	if !ok {
		return ""
	}
	_, deprecated := obj.APILifecycleDeprecated()
	_, removed := obj.APILifecycleRemoved()
	if deprecated > 37 {
		return ""
	}
	warning := fmt.Sprintf("%s %s is deprecated in v1.%d+, unavailable in v1.%d+", k.APIVersion(), k.Name, deprecated, removed)
	if replaced, ok := obj.(interface {
		APILifecycleReplacement() schema.GroupVersionKind
	}); ok {
		use := replaced.APILifecycleReplacement()
		warning += fmt.Sprintf("; use %s %s", use.GroupVersion(), use.Kind)
	}
	return warning
}

// InStoredVersion makes a built-in admission plugin, which knows only the Go types of stored versions, see requests for
// the versions of this package.
func InStoredVersion(p admission.Plugin) admission.Plugin {
	further := versions()
	wrap := func(run func(context.Context, *admission.Request) error, mutates bool) func(context.Context, *admission.Request) error {
		if run == nil {
			return nil
		}
		return func(ctx context.Context, r *admission.Request) error {
			k, sent, old := r.Kind, r.Object, r.Old
			if k.Hub == nil || k.IsDynamic() || further[k.GroupVersionKind().GroupVersion()] == nil {
				return run(ctx, r)
			}
			defer func() { r.Kind, r.Object, r.Old = k, sent, old }()
			r.Kind = k.Stored()
			for _, obj := range []*kind.Instance{&r.Object, &r.Old} {
				if *obj != nil {
					stored, err := k.ToStored(ctx, *obj)
					if err != nil {
						return err
					}
					*obj = stored
				}
			}
			if err := run(ctx, r); err != nil || !mutates || sent == nil {
				return err
			}
			changed, err := k.FromStored(ctx, []kind.Instance{r.Object})
			if err == nil {
				sent = changed[0]
			}
			return err
		}
	}
	p.Mutate, p.Validate = wrap(p.Mutate, true), wrap(p.Validate, false)
	return p
}
