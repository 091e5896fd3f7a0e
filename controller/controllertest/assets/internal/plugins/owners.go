package plugins

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// OwnerReferencesPermissionEnforcement lets a user change an object's owner references only with permission to delete the
// object, and set blockOwnerDeletion only with permission to update the owner's finalizers.
func OwnerReferencesPermissionEnforcement(authorizer authz.Authorizer) admission.Plugin {
	return admission.Plugin{Name: "OwnerReferencesPermissionEnforcement", Validate: func(ctx context.Context, r *admission.Request) error {
		isCreateOrUpdate := r.Verb == client.Create || r.Verb == client.Update
		if !isCreateOrUpdate || (r.Subresource == "status" && r.Kind.Is(kind.Pod.Kind())) {
			return nil
		}
		var before []metav1.OwnerReference
		if r.Old != nil {
			before = r.Old.GetOwnerReferences()
		}
		if equality.Semantic.DeepEqual(r.Object.GetOwnerReferences(), before) {
			return nil
		}
		namespace := r.Namespace
		if r.Kind.Is(kind.Namespace.Kind()) {
			namespace = r.Name
		}
		require := func(a authz.Attributes, message string) error {
			a.User = r.User
			d, err := authorizer.Authorize(ctx, a)
			if d.Allowed && err == nil {
				return nil
			}
			return admission.Forbidden(r, fmt.Sprintf("%s: %s, %v", message, d.Reason, err))
		}
		if r.Verb == client.Update {
			if err := require(authz.Attributes{
				Verb: "delete", Group: r.Kind.Group, Version: r.Kind.Version, Resource: r.Kind.Plural, Subresource: r.Subresource, Namespace: namespace, Name: r.Name,
			}, "cannot set an ownerRef on a resource you can't delete"); err != nil {
				return err
			}
		}
		for _, ref := range r.Object.GetOwnerReferences() {
			if !blocks(ref) || slices.ContainsFunc(before, func(old metav1.OwnerReference) bool { return old.UID == ref.UID && blocks(old) }) {
				continue
			}
			if require(authz.Attributes{Verb: "update", Group: "*", Version: "*", Resource: "*", Subresource: "finalizers", Name: "*"}, "") == nil {
				return nil // this user may even name kinds that are not served
			}
			gvk := schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind)
			owner, ok := r.Kinds.ByKind(gvk)
			if !ok {
				return admission.Forbidden(r, fmt.Sprintf("cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion %s Kind %s: %v",
					ref.APIVersion, ref.Kind, &meta.NoKindMatchError{GroupKind: gvk.GroupKind(), SearchedVersions: []string{gvk.Version}}))
			}
			a := authz.Attributes{Verb: "update", Group: owner.Group, Version: owner.Version, Resource: owner.Plural, Subresource: "finalizers", Name: ref.Name}
			if owner.Namespaced {
				a.Namespace = namespace
			}
			if err := require(a, "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on"); err != nil {
				return err
			}
		}
		return nil
	}}
}

func blocks(ref metav1.OwnerReference) bool {
	return ref.BlockOwnerDeletion != nil && *ref.BlockOwnerDeletion
}
