package plugins

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
	"github.com/keelson-dev/keelson/scheduler"
)

// Reserve implements scheduler.Reserve. It reserves the devices that Filter found, and repeats the allocation if any
// devices were reserved for another pod in the meantime.
func (p *DynamicResources) Reserve(_ context.Context, c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[*claimState](c)
	if s == nil || len(s.waiting) == 0 {
		return nil
	}

	// The allocation is optimistic: it runs without the lock, and keep accepts it only if no other pod has reserved devices since.
	for found := s.find(t.Node); ; {
		if found.err == nil && p.keep(s, found.results) {
			return nil
		}

		if found.err == nil {
			var pending map[types.UID]*resourcev1.AllocationResult
			s.allocator.Used, pending, s.reserved = p.inUse()
			// Pods can share a claim. If another pod has allocated it meanwhile, a second allocation would conflict with that one.
			noLongerWaiting := func(c *resourcev1.ResourceClaim) bool {
				now, ok := p.claims.Get(c.Namespace, c.Name)
				return pending[c.UID] != nil || !ok || now.Status.Allocation != nil
			}
			if slices.ContainsFunc(s.waiting, noLongerWaiting) {
				p.changed() // the pod may go where the claim is
				return scheduler.Reject("a resourceclaim was allocated for another pod")
			}

			found.results, found.err = s.allocator.Allocate(t.Node, s.waiting)
			s.on[t.Node.Name] = found // PreBind writes these results
			continue
		}

		p.changed() // there may be devices elsewhere
		return scheduler.Reject("devices were taken for another pod: %s", found.err)
	}
}

// keep records the results for the waiting claims, unless devices were reserved since they were found.
func (p *DynamicResources) keep(s *claimState, results []resourcev1.AllocationResult) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.reserved != p.reserved {
		return false
	}
	for i, claim := range s.waiting {
		p.pending[claim.UID] = &results[i]
	}
	p.reserved++
	s.kept = true
	return true
}

// PreBind implements scheduler.PreBind. It writes the allocation to each claim's status and reserves the claims for the
// pod.
func (p *DynamicResources) PreBind(ctx context.Context, c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[*claimState](c)
	if s == nil {
		return nil
	}
	s.written = true
	for i, claim := range s.waiting {
		if err := p.write(ctx, c.Unit.Pod, claim, &s.on[t.Node.Name].results[i]); err != nil {
			return scheduler.Fail(fmt.Errorf("allocating resourceclaim %s: %w", claim.Name, err))
		}
	}
	for _, claim := range s.allocated {
		if dra.ReservedForPod(claim, c.Unit.Pod) {
			continue
		}
		if err := p.write(ctx, c.Unit.Pod, claim, nil); err != nil {
			return scheduler.Fail(fmt.Errorf("reserving resourceclaim %s: %w", claim.Name, err))
		}
	}
	p.release(s) // the claims now show the allocation
	return nil
}

// write allocates a claim's devices, if it has none, and reserves it for a pod. It returns once the informer shows that.
func (p *DynamicResources) write(ctx context.Context, pod *corev1.Pod, claim *resourcev1.ResourceClaim, devices *resourcev1.AllocationResult) error {
	still := func(now *resourcev1.ResourceClaim) error {
		switch {
		case now.UID != claim.UID:
			return errors.New("it was replaced by another of its name")
		case now.DeletionTimestamp != nil:
			return errors.New("it is being deleted")
		case devices != nil && now.Status.Allocation != nil:
			return errors.New("it has already been allocated")
		case devices == nil && now.Status.Allocation == nil:
			return errors.New("it has lost its devices")
		}
		return nil
	}
	claims := client.For(p.client, kind.ResourceClaim)
	if devices != nil && !slices.Contains(claim.Finalizers, resourcev1.Finalizer) {
		if _, err := claims.Mutate(ctx, claim.Namespace, claim.Name, func(now *resourcev1.ResourceClaim) error {
			if !slices.Contains(now.Finalizers, resourcev1.Finalizer) {
				now.Finalizers = append(now.Finalizers, resourcev1.Finalizer)
			}
			return still(now)
		}); err != nil {
			return err
		}
	}
	written, err := claims.MutateStatus(ctx, claim.Namespace, claim.Name, func(now *resourcev1.ResourceClaim) error {
		if err := still(now); err != nil {
			return err
		}
		if devices != nil {
			now.Status.Allocation = devices.DeepCopy()
			now.Status.Allocation.AllocationTimestamp = new(metav1.Now())
		}
		if !dra.ReservedForPod(now, pod) {
			now.Status.ReservedFor = append(now.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: pod.Name, UID: pod.UID})
		}
		return nil
	})
	if err != nil {
		return err
	}
	return p.claims.WaitWrite(ctx, written)
}

// release forgets the results that keep recorded.
func (p *DynamicResources) release(s *claimState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.kept {
		for _, claim := range s.waiting {
			delete(p.pending, claim.UID)
		}
		s.kept = false
	}
}

// Unreserve implements scheduler.Reserve. It removes the pod's reservation from its claims and deallocates the claims
// that were allocated for it.
func (p *DynamicResources) Unreserve(ctx context.Context, c *scheduler.Cycle, _ *scheduler.Target) {
	s, _ := scheduler.Load[*claimState](c)
	if s == nil {
		return
	}
	if s.written {
		for _, claim := range s.waiting {
			p.takeBack(ctx, c.Unit.Pod, claim, true)
		}
		for _, claim := range s.allocated {
			p.takeBack(ctx, c.Unit.Pod, claim, false)
		}
	}
	if s.kept {
		p.release(s)
		p.changed()
	}
}

// takeBack removes a pod's reservation from a claim, and deallocates the claim if no other pod uses it. If the write fails, package
// controller/resourceclaim does this when the pod is gone.
func (p *DynamicResources) takeBack(ctx context.Context, pod *corev1.Pod, claim *resourcev1.ResourceClaim, devices bool) {
	_, err := client.For(p.client, kind.ResourceClaim).MutateStatus(ctx, claim.Namespace, claim.Name, func(now *resourcev1.ResourceClaim) error {
		if now.UID != claim.UID || !dra.ReservedForPod(now, pod) {
			return nil
		}
		now.Status.ReservedFor = slices.DeleteFunc(now.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return r.UID == pod.UID })
		if devices && len(now.Status.ReservedFor) == 0 {
			now.Status.Allocation, now.Status.Devices = nil, nil
		}
		return nil
	})
	if client.IgnoreNotFound(err) != nil && ctx.Err() == nil {
		p.log.Info("taking back a resourceclaim failed", zap.Stringer("claim", controller.KeyOf(claim)), zap.Error(err))
	}
}

// PostFilter implements scheduler.PostFilter. It deallocates one claim that no other pod uses and whose devices are
// inaccessible from some node, so that the claim can be reallocated where the pod fits.
func (p *DynamicResources) PostFilter(ctx context.Context, c *scheduler.Cycle, _ map[string]*scheduler.Verdict) (string, *scheduler.Verdict) {
	s, _ := scheduler.Load[*claimState](c)
	if s == nil {
		return "", nil
	}
	unused := func(claim *resourcev1.ResourceClaim) bool {
		n := len(claim.Status.ReservedFor)
		return n == 0 || (n == 1 && dra.ReservedForPod(claim, c.Unit.Pod))
	}
	for _, claim := range s.allocated {
		if !s.distant[claim.UID] || !unused(claim) {
			continue
		}
		_, err := client.For(p.client, kind.ResourceClaim).MutateStatus(ctx, claim.Namespace, claim.Name, func(now *resourcev1.ResourceClaim) error {
			if now.UID == claim.UID && unused(now) {
				now.Status.ReservedFor, now.Status.Allocation, now.Status.Devices = nil, nil, nil
			}
			return nil
		})
		if client.IgnoreNotFound(err) != nil {
			return "", scheduler.Fail(fmt.Errorf("giving back the devices of resourceclaim %s: %w", claim.Name, err))
		}
		return "", nil // one at a time: it may be enough
	}
	return "", nil
}
