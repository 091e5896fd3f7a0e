package plugins

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/device"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/internal/devices"
)

// DynamicResources implements scheduling for Dynamic Resource Allocation (DRA). It allocates devices to a pod's
// ResourceClaims, and filters out nodes that cannot access the devices already allocated to them. Package
// scheduler/internal/devices describes how devices are chosen. Pods are never preempted to free devices.
type DynamicResources struct {
	podsOnly

	client   client.Client
	log      *zap.Logger
	claims   *controller.Informer[*resourcev1.ResourceClaim] // nil unless the units are pods
	classes  *controller.Informer[*resourcev1.DeviceClass]
	slices   *controller.Informer[*resourcev1.ResourceSlice]
	rules    *controller.Informer[*resourcev1.DeviceTaintRule]
	changed  func()
	compiler func() (*device.Compiler, error)

	edition atomic.Int64          // of slices and rules
	stock   atomic.Pointer[stock] // the inventory last built from them

	mu       sync.Mutex
	pending  map[types.UID]*resourcev1.AllocationResult // by claim: chosen, but maybe not in the informer yet
	reserved int64                                      // the number of additions to pending
}

// stock is the inventory of one edition.
type stock struct {
	edition   int64
	inventory *devices.Inventory
}

// Name implements scheduler.Plugin.
func (*DynamicResources) Name() string { return "DynamicResources" }

// BorrowsRejected implements scheduler.Borrower.
func (*DynamicResources) BorrowsRejected() {}

// Inform implements scheduler.Informed.
func (p *DynamicResources) Inform(m *controller.Manager, changed func()) {
	p.client, p.log, p.changed, p.compiler = m.Client(), m.Logger(), changed, sync.OnceValues(device.NewCompiler)
	p.pending = map[types.UID]*resourcev1.AllocationResult{}
	p.claims, p.classes = controller.InformerFor(m, kind.ResourceClaim), controller.InformerFor(m, kind.DeviceClass)
	p.slices, p.rules = controller.InformerFor(m, kind.ResourceSlice), controller.InformerFor(m, kind.DeviceTaintRule)
	p.claims.OnChange(func(old, now *resourcev1.ResourceClaim) {
		if claimHelps(old, now) {
			changed()
		}
	})
	p.classes.OnChange(func(_, _ *resourcev1.DeviceClass) { changed() })
	p.slices.OnChange(func(_, _ *resourcev1.ResourceSlice) { p.edition.Add(1); changed() })
	p.rules.OnChange(func(_, _ *resourcev1.DeviceTaintRule) { p.edition.Add(1); changed() })
}

// claimHelps reports whether a change to a claim might let a pod fit: the claim is new, releases something, or may have several pods
// waiting for it.
func claimHelps(old, now *resourcev1.ResourceClaim) bool {
	switch {
	case old == nil:
		return true
	case now == nil:
		return old.Status.Allocation != nil
	}
	return len(now.Status.ReservedFor) < len(old.Status.ReservedFor) || (old.Status.Allocation != nil && now.Status.Allocation == nil) ||
		(old.Status.Allocation == nil && now.Status.Allocation != nil && controller.OwnerOf(now) == nil)
}

// Requeue implements scheduler.Requeuer.
func (*DynamicResources) Requeue(_ *scheduler.Unit, e scheduler.Event) bool { return nodeChanged(e) }

// claimState is what a pod's claims require of a node.
type claimState struct {
	allocated []*resourcev1.ResourceClaim
	waiting   []*resourcev1.ResourceClaim // for devices
	allocator devices.Allocator           // for the waiting claims
	reserved  int64                       // the plugin's value when the allocator was created

	mu      sync.Mutex
	on      map[string]devicesFound // by node
	distant map[types.UID]bool      // allocated claims that some node can't use

	kept    bool // the devices on the chosen node are in the plugin's pending map
	written bool // claims may already list the pod as a consumer
}

// devicesFound holds the devices for the waiting claims, in their order.
type devicesFound struct {
	results []resourcev1.AllocationResult
	err     error
}

// PreFilter implements scheduler.PreFilter. It checks that the pod's claims exist and are not being allocated for
// another pod.
func (p *DynamicResources) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	pod := c.Unit.Pod
	if p.claims == nil || len(pod.Spec.ResourceClaims) == 0 {
		return nil
	}
	s := &claimState{on: map[string]devicesFound{}, distant: map[types.UID]bool{}}
	seen := map[types.UID]bool{}
	for i := range pod.Spec.ResourceClaims {
		entry := &pod.Spec.ResourceClaims[i]
		name, known := dra.ResourceClaimOf(pod, entry)
		if !known {
			return scheduler.RejectForGood("waiting for the resourceclaim of %q to be created from its template", entry.Name)
		}
		if name == "" {
			continue
		}
		claim, ok := p.claims.Get(pod.Namespace, name)
		switch {
		case !ok:
			return scheduler.RejectForGood("resourceclaim %q not found", name)
		case claim.DeletionTimestamp != nil:
			return scheduler.RejectForGood("resourceclaim %q is being deleted", name)
		case seen[claim.UID]:
			continue
		}
		seen[claim.UID] = true
		if err := dra.ResourceClaimIsFor(pod, entry, claim); err != nil {
			return scheduler.RejectForGood("%s", err.Error())
		}
		switch {
		case claim.Status.Allocation == nil:
			s.waiting = append(s.waiting, claim)
		case len(claim.Status.ReservedFor) >= resourcev1.ResourceClaimReservedForMaxSize && !dra.ReservedForPod(claim, pod):
			return scheduler.RejectForGood("resourceclaim %q has as many users as it can have", name)
		default:
			s.allocated = append(s.allocated, claim)
		}
	}
	if len(s.waiting) > 0 {
		compiler, err := p.compiler()
		if err != nil {
			return scheduler.Fail(err)
		}
		s.allocator = devices.Allocator{Inventory: p.inventory(), Selectors: compiler, Classes: func(name string) (*resourcev1.DeviceClass, bool) { return p.classes.Get("", name) }}
		var pending map[types.UID]*resourcev1.AllocationResult
		if s.allocator.Used, pending, s.reserved = p.inUse(); slices.ContainsFunc(s.waiting, func(c *resourcev1.ResourceClaim) bool { return pending[c.UID] != nil }) {
			return scheduler.RejectForGood("a resourceclaim is being allocated for another pod")
		}
	}
	scheduler.Save(c, s)
	return nil
}

// inventory returns the devices that drivers currently offer.
func (p *DynamicResources) inventory() *devices.Inventory {
	edition := p.edition.Load() // before the informers are read, so that later changes cause a rebuild
	if s := p.stock.Load(); s != nil && s.edition == edition {
		return s.inventory
	}
	s := &stock{edition, devices.NewInventory(p.slices.List(), p.rules.List())}
	p.stock.Store(s)
	return s.inventory
}

// inUse returns the devices allocated to claims, including pending allocations that the informer does not show yet, and the number of
// additions to those.
func (p *DynamicResources) inUse() (*devices.Use, map[types.UID]*resourcev1.AllocationResult, int64) {
	p.mu.Lock()
	pending, reserved := maps.Clone(p.pending), p.reserved
	p.mu.Unlock()
	used := devices.NewUse()
	for _, a := range pending {
		used.Add(a)
	}
	for _, claim := range p.claims.List() { // after the pending ones, which are removed once they appear here
		if claim.Status.Allocation != nil && pending[claim.UID] == nil {
			used.Add(claim.Status.Allocation)
		}
	}
	return used, pending, reserved
}

// Filter implements scheduler.Filter.
func (*DynamicResources) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[*claimState](c)
	if s == nil {
		return nil
	}
	for _, claim := range s.allocated {
		if !devices.Reaches(claim.Status.Allocation, t.Node) {
			s.mu.Lock()
			s.distant[claim.UID] = true
			s.mu.Unlock()
			return scheduler.RejectForGood("node(s) can't use the devices of resourceclaim %s", claim.Name)
		}
	}
	if found := s.find(t.Node); found.err != nil {
		return scheduler.RejectForGood("%s", strings.ReplaceAll(found.err.Error(), ", ", "; ")) // a comma would end the reason
	}
	return nil
}

// find finds devices on a node, and caches the result.
func (s *claimState) find(node *corev1.Node) devicesFound {
	if len(s.waiting) == 0 {
		return devicesFound{}
	}
	s.mu.Lock()
	found, ok := s.on[node.Name]
	s.mu.Unlock()
	if !ok {
		found.results, found.err = s.allocator.Allocate(node, s.waiting)
		s.mu.Lock()
		s.on[node.Name] = found
		s.mu.Unlock()
	}
	return found
}

// Score implements scheduler.Score. It prefers nodes that satisfy earlier firstAvailable subrequests.
func (*DynamicResources) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	s, _ := scheduler.Load[*claimState](c)
	if s == nil {
		return 0
	}
	var sum int64
	found := s.find(t.Node).results
	for i := range found {
		sum += devices.Preference(s.waiting[i], &found[i])
	}
	return sum
}

// Normalize implements scheduler.Normalizer.
func (*DynamicResources) Normalize(_ *scheduler.Cycle, scores []int64) {
	if best := slices.Max(scores); best > 0 {
		for i := range scores {
			scores[i] = scores[i] * scheduler.MaxScore / best
		}
	}
}
