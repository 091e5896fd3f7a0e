package builtin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// claimStatusWriters authorizes the parts of a ResourceClaim's status separately. Allocating and reserving needs the subresource
// resourceclaims/binding. Reporting on a device needs resourceclaims/driver with the name of its driver. Allocating a device with admin access
// needs a namespace that allows it.
func claimStatusWriters(c client.Client) admission.Plugin {
	return admission.Plugin{Name: "ResourceClaimStatus", Validate: func(ctx context.Context, r *admission.Request) error {
		claim, ok := r.Object.(*resourcev1.ResourceClaim)
		old, existed := r.Old.(*resourcev1.ResourceClaim)
		if !ok || !existed || r.Subresource != "status" {
			return nil
		}
		var errs field.ErrorList
		if i := adminResult(claim); i >= 0 && adminResult(old) < 0 {
			ns, err := client.For(c, kind.Namespace).Get(ctx, "", r.Namespace)
			if err != nil {
				return err
			}
			if ns.Labels[resourcev1.DRAAdminNamespaceLabelKey] != "true" {
				errs = append(errs, field.Forbidden(field.NewPath("status", "allocation", "devices", "results").Index(i).Child("adminAccess"), textAdminAccess))
			}
		}
		if r.Authorizer != nil {
			errs = append(errs, authorizeClaimStatus(ctx, r, &claim.Status, &old.Status)...)
		}
		if len(errs) > 0 {
			return apierrors.NewInvalid(r.Kind.GroupVersionKind().GroupKind(), r.Name, errs)
		}
		return nil
	}}
}

// adminResult returns the index of the first allocated device with admin access, or -1.
func adminResult(claim *resourcev1.ResourceClaim) int {
	if claim.Status.Allocation == nil {
		return -1
	}
	return slices.IndexFunc(claim.Status.Allocation.Devices.Results, func(d resourcev1.DeviceRequestAllocationResult) bool { return deref(d.AdminAccess) })
}

func authorizeClaimStatus(ctx context.Context, r *admission.Request, now, old *resourcev1.ResourceClaimStatus) (errs field.ErrorList) {
	verb := string(client.Update)
	if r.Patch {
		verb = string(client.Patch)
	}
	if !equality.Semantic.DeepEqual(now.Allocation, old.Allocation) || !equality.Semantic.DeepEqual(now.ReservedFor, old.ReservedFor) {
		if why := denial(ctx, r, verb, resourcev1.SubresourceBinding, "", ""); why != "" {
			errs = append(errs, field.Forbidden(field.NewPath("status", "allocation"),
				fmt.Sprintf(`changing status.allocation or status.reservedFor requires resource="resourceclaims/binding", verb=%q permission: %s`, verb, why)))
		}
	}
	if now.Allocation == nil {
		return errs // The status of devices goes away with the allocation.
	}
	verbs := []string{resourcev1.VerbPrefixArbitraryNode + verb}
	if runsOn(r.User, now.Allocation.NodeSelector) {
		verbs = slices.Insert(verbs, 0, resourcev1.VerbPrefixAssociatedNode+verb)
	}
	for _, driver := range changedDrivers(now.Devices, old.Devices) {
		why := denial(ctx, r, verbs[0], resourcev1.SubresourceDriver, r.Namespace, driver)
		if why == "" || (len(verbs) > 1 && denial(ctx, r, verbs[1], resourcev1.SubresourceDriver, r.Namespace, driver) == "") {
			continue
		}
		errs = append(errs, field.Forbidden(field.NewPath("status", "devices"),
			fmt.Sprintf(`changing status.devices requires resource="resourceclaims/driver", verb="%s" permission: %s`, verbs, why)))
	}
	return errs
}

// denial returns why the user may not use a subresource of the request's resource, or "" if they may.
func denial(ctx context.Context, r *admission.Request, verb, subresource, namespace, name string) string {
	a := authz.Attributes{
		User: r.User, Verb: verb, Group: r.Kind.Group, Version: r.Kind.Version, Resource: r.Kind.Plural, Subresource: subresource, Namespace: namespace, Name: name,
	}
	d, err := r.Authorizer.Authorize(ctx, a)
	switch {
	case err != nil:
		return authz.Forbidden(a, err.Error()).Error()
	case !d.Allowed:
		return authz.Forbidden(a, d.Reason).Error()
	}
	return ""
}

// changedDrivers returns the sorted names of the drivers whose device statuses were added, changed or removed.
func changedDrivers(now, old []resourcev1.AllocatedDeviceStatus) []string {
	var drivers []string
	for _, pair := range [][2][]resourcev1.AllocatedDeviceStatus{{now, old}, {old, now}} {
		for _, d := range pair[0] {
			if !slices.ContainsFunc(pair[1], func(o resourcev1.AllocatedDeviceStatus) bool {
				return o.Device == d.Device && equality.Semantic.DeepEqual(o, d)
			}) {
				drivers = append(drivers, d.Driver)
			}
		}
	}
	slices.Sort(drivers)
	return slices.Compact(drivers)
}

// runsOn reports whether the user is a ServiceAccount whose token is bound to the single node that a selector names.
func runsOn(user authn.User, nodes *corev1.NodeSelector) bool {
	bound := user.Extra[authn.ExtraNodeName]
	if nodes == nil || len(bound) != 1 || !strings.HasPrefix(user.Name, "system:serviceaccount:") {
		return false
	}
	return equality.Semantic.DeepEqual(nodes.NodeSelectorTerms, []corev1.NodeSelectorTerm{{
		MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: bound}},
	}})
}
