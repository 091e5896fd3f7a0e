package devicetaint

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
)

// poolIndex indexes ResourceSlices by their pool, and claims by the pools of their devices.
const poolIndex = "devicetaint/pool"

// evictor evicts pods because of the taints on their devices. Its keys are pods.
type evictor struct {
	client   client.Client
	pods     *controller.Informer[*corev1.Pod]
	claims   *controller.Informer[*resourcev1.ResourceClaim]
	slices   *controller.Informer[*resourcev1.ResourceSlice]
	rules    *controller.Informer[*resourcev1.DeviceTaintRule]
	recorder *controller.Recorder
}

// New registers the device taint eviction controller with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("devicetaint: the manager is nil")
	}
	e := &evictor{
		client: m.Client(), pods: controller.InformerFor(m, kind.Pod), claims: controller.InformerFor(m, kind.ResourceClaim),
		slices: controller.InformerFor(m, kind.ResourceSlice), rules: controller.InformerFor(m, kind.DeviceTaintRule), recorder: m.Recorder("device-taint-eviction"),
	}
	if err := errors.Join(e.slices.AddIndex(poolIndex, poolOf), e.claims.AddIndex(poolIndex, poolsOf)); err != nil {
		return err
	}
	_, err := controller.New(m, "devicetaint", e, controller.Config{Workers: 2, MaxDelay: time.Minute},
		controller.Watches(kind.ResourceClaim, users),
		// The pod informer may lag behind the claim informer.
		controller.Watches(kind.Pod, func(p *corev1.Pod) []controller.Key { return []controller.Key{controller.KeyOf(p)} },
			controller.Where(func(_, now *corev1.Pod) bool { return now != nil && len(now.Spec.ResourceClaims) > 0 })),
		controller.Watches(kind.ResourceSlice, func(s *resourcev1.ResourceSlice) []controller.Key {
			return usersOf(e.claims.ByIndex(poolIndex, poolOf(s)[0]))
		}),
		controller.Watches(kind.DeviceTaintRule, func(r *resourcev1.DeviceTaintRule) []controller.Key {
			var concerned []*resourcev1.ResourceClaim
			for _, c := range e.claims.List() {
				if selects(r, c) {
					concerned = append(concerned, c)
				}
			}
			return usersOf(concerned)
		}))
	return err
}

func poolOf(s *resourcev1.ResourceSlice) []string {
	return []string{s.Spec.Driver + "/" + s.Spec.Pool.Name}
}

func poolsOf(c *resourcev1.ResourceClaim) []string {
	var out []string
	if c.Status.Allocation != nil {
		for _, d := range c.Status.Allocation.Devices.Results {
			out = append(out, d.Driver+"/"+d.Pool)
		}
	}
	return out
}

// selects reports whether a rule selects any device of a claim.
func selects(r *resourcev1.DeviceTaintRule, c *resourcev1.ResourceClaim) bool {
	if c.Status.Allocation != nil {
		for _, d := range c.Status.Allocation.Devices.Results {
			if dra.DeviceTaintRuleSelects(r, d.Driver, d.Pool, d.Device) {
				return true
			}
		}
	}
	return false
}

// users returns the keys of the pods that use a claim.
func users(c *resourcev1.ResourceClaim) []controller.Key {
	var out []controller.Key
	for _, r := range c.Status.ReservedFor {
		if r.APIGroup == "" && r.Resource == "pods" {
			out = append(out, controller.Key{Namespace: c.Namespace, Name: r.Name})
		}
	}
	return out
}

func usersOf(claims []*resourcev1.ResourceClaim) []controller.Key {
	var out []controller.Key
	for _, c := range claims {
		out = append(out, users(c)...)
	}
	return out
}

// cause is the reason and the time of a pod's eviction.
type cause struct {
	at     time.Time
	device string
	taint  resourcev1.DeviceTaint
}

// Reconcile implements controller.Reconciler for a pod.
func (e *evictor) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	pod, ok := e.pods.Get(key.Namespace, key.Name)
	needsNoEviction := !ok || pod.DeletionTimestamp != nil || pod.Spec.NodeName == "" || controller.PodEnded(pod)
	if needsNoEviction {
		return controller.Result{}, nil
	}
	now := elapsed.Now(ctx)
	var first *cause
	for i := range pod.Spec.ResourceClaims {
		name, _ := dra.ResourceClaimOf(pod, &pod.Spec.ResourceClaims[i])
		claim, ok := e.claims.Get(key.Namespace, name)
		if !ok || claim.Status.Allocation == nil || !dra.ReservedForPod(claim, pod) {
			continue
		}
		if c := eviction(claim.Status.Allocation, e.taints, now); c != nil && (first == nil || c.at.Before(first.at)) {
			first = c
		}
	}
	if first == nil {
		return controller.Result{}, nil
	}
	if wait := time.Until(first.at); wait > 0 {
		return controller.Result{RequeueAfter: wait}, nil
	}
	return controller.Result{}, e.evict(ctx, pod, first)
}

// taints returns the current taints of a device. A device that is no longer in any slice still has the taints that rules add.
func (e *evictor) taints(driver, pool, name string) []resourcev1.DeviceTaint {
	device, generation := &resourcev1.Device{Name: name}, int64(-1)
	for _, s := range e.slices.ByIndex(poolIndex, driver+"/"+pool) {
		if s.Spec.Pool.Generation < generation {
			continue
		}
		if s.Spec.Pool.Generation > generation {
			device, generation = &resourcev1.Device{Name: name}, s.Spec.Pool.Generation
		}
		for i := range s.Spec.Devices {
			if s.Spec.Devices[i].Name == name {
				device = &s.Spec.Devices[i]
			}
		}
	}
	return dra.DeviceTaints(driver, pool, device, e.rules.List())
}

// eviction returns when, and for which taint, the pods that use the devices must be evicted. Nil means never.
func eviction(a *resourcev1.AllocationResult, taints func(driver, pool, device string) []resourcev1.DeviceTaint, now elapsed.Instant) *cause {
	var first *cause
	for _, d := range a.Devices.Results {
		for _, t := range taints(d.Driver, d.Pool, d.Device) {
			if t.Effect != resourcev1.DeviceTaintEffectNoExecute {
				continue
			}
			stay, forever := tolerated(d.Tolerations, &t)
			if forever {
				continue
			}
			c := &cause{device: d.Driver + "/" + d.Pool + "/" + d.Device, taint: t}
			if t.TimeAdded != nil {
				c.at = now.Adjust(t.TimeAdded.Time).Add(stay)
			}
			if first == nil || c.at.Before(first.at) {
				first = c
			}
		}
	}
	return first
}

// tolerated returns how long a taint is tolerated: the shortest time among the tolerations, unless one of them has no limit.
func tolerated(tolerations []resourcev1.DeviceToleration, taint *resourcev1.DeviceTaint) (stay time.Duration, forever bool) {
	found := false
	for i := range tolerations {
		t := &tolerations[i]
		if !dra.DeviceTolerated(t, taint) {
			continue
		}
		if t.TolerationSeconds == nil {
			return 0, true
		}
		d := time.Duration(min(max(*t.TolerationSeconds, 0), int64(maxStay/time.Second))) * time.Second
		if !found || d < stay {
			stay, found = d, true
		}
	}
	return stay, false
}

// maxStay keeps durations from overflowing.
const maxStay = 100 * 365 * 24 * time.Hour

// evict records the reason in the pod, and then deletes it.
func (e *evictor) evict(ctx context.Context, pod *corev1.Pod, c *cause) error {
	why := fmt.Sprintf("device %s has taint %s=%s:%s", c.device, c.taint.Key, c.taint.Value, c.taint.Effect)
	return controller.EvictPod(ctx, e.client, pod, "DeletionByDeviceTaintManager", why, func() {
		e.recorder.Event(pod, corev1.EventTypeNormal, "DeviceTaintManagerEviction", "Marking for deletion: %s", why)
	})
}
