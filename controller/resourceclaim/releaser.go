package resourceclaim

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
)

// releaser deallocates the claims that are no longer used.
type releaser struct {
	claims   *controller.Informer[*resourcev1.ResourceClaim]
	pods     *controller.Informer[*corev1.Pod]
	client   client.Typed[*resourcev1.ResourceClaim]
	livePods client.Typed[*corev1.Pod]
}

// Reconcile implements controller.Reconciler for a claim.
func (r *releaser) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	claim, ok := r.claims.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	gone := map[types.UID]bool{}
	for _, ref := range claim.Status.ReservedFor {
		if ref.APIGroup != "" || ref.Resource != "pods" {
			continue // the client that added it must remove it
		}
		pod, err := r.pod(ctx, key.Namespace, ref.Name)
		if err != nil {
			return controller.Result{}, err
		}
		gone[ref.UID] = pod == nil || pod.UID != ref.UID || done(pod)
	}
	steps := next(claim, gone)
	if steps.status {
		now, err := r.client.MutateStatus(ctx, key.Namespace, key.Name, func(now *resourcev1.ResourceClaim) error {
			if now.UID == claim.UID {
				release(now, gone)
			}
			return nil
		})
		if err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
		steps.finalizer = steps.finalizer && now.Status.Allocation == nil
	}
	if steps.finalizer {
		_, err := r.client.Mutate(ctx, key.Namespace, key.Name, func(now *resourcev1.ResourceClaim) error {
			if now.UID == claim.UID && now.Status.Allocation == nil {
				now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == resourcev1.Finalizer })
			}
			return nil
		})
		if err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
	}
	return controller.Result{}, r.remove(ctx, claim, steps.users)
}

// pod returns a pod, or nil if it does not exist. The scheduler may know a pod that the informer does not show yet.
func (r *releaser) pod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	if pod, ok := r.pods.Get(namespace, name); ok {
		return pod, nil
	}
	pod, err := r.livePods.Get(ctx, namespace, name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return pod, err
}

// steps are the actions for a claim.
type steps struct {
	users     int  // the number that remain
	status    bool // remove users, and possibly the allocation
	finalizer bool // remove it, once there is no allocation
}

// next returns the actions for a claim, given the users that are gone.
func next(claim *resourcev1.ResourceClaim, gone map[types.UID]bool) steps {
	after := claim.DeepCopy()
	release(after, gone)
	s := steps{users: len(after.Status.ReservedFor)}
	s.status = s.users < len(claim.Status.ReservedFor) || (after.Status.Allocation == nil && claim.Status.Allocation != nil)
	s.finalizer = s.users == 0 && slices.Contains(claim.Finalizers, resourcev1.Finalizer) && (s.status || claim.DeletionTimestamp != nil)
	return s
}

// release removes the users that are gone from a claim. If the claim thereby loses its last user, or is being deleted without any, it is
// deallocated, provided that the scheduler has allocated it, as the finalizer shows.
func release(claim *resourcev1.ResourceClaim, gone map[types.UID]bool) {
	before := len(claim.Status.ReservedFor)
	claim.Status.ReservedFor = slices.DeleteFunc(claim.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return gone[r.UID] })
	isReleased := len(claim.Status.ReservedFor) == 0 && (before > 0 || claim.DeletionTimestamp != nil)
	if isReleased && slices.Contains(claim.Finalizers, resourcev1.Finalizer) {
		claim.Status.Allocation, claim.Status.Devices = nil, nil
	}
}

// remove deletes a claim that was created for a pod that has terminated, since the pod itself may exist for a long time.
func (r *releaser) remove(ctx context.Context, claim *resourcev1.ResourceClaim, users int) error {
	owner := controller.OwnerOf(claim)
	ownedByPod := owner != nil && owner.Kind == "Pod" && owner.APIVersion == "v1"
	if users > 0 || claim.DeletionTimestamp != nil || !ownedByPod {
		return nil
	}
	pod, ok := r.pods.Get(claim.Namespace, owner.Name)
	if !ok || (pod.UID == owner.UID && !done(pod)) { // the claim of a deleted pod is garbage collected
		return nil
	}
	err := r.client.Delete(ctx, claim.Namespace, claim.Name, client.IfUID(claim.UID))
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}
