package plugins

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/internal/volumerules"
)

// bindTimeout is how long a pod waits for its volumes on the chosen node before it is scheduled again. Source: kube-scheduler's
// bindTimeoutSeconds.
const bindTimeout = 10 * time.Minute

// quietFor is how long a pod waits for its volumes before that is reported on it.
const quietFor = 5 * time.Second

// VolumeBinding filters out nodes from which a pod's PersistentVolumes are not accessible. A claim with the binding
// mode WaitForFirstConsumer gets its volume after the node has been chosen: either an existing volume, or one that is
// provisioned for that node. The pod is bound only after all its claims are bound.
type VolumeBinding struct {
	podsOnly

	client  client.Client
	claims  *controller.Informer[*corev1.PersistentVolumeClaim] // nil unless the units are pods
	volumes *controller.Informer[*corev1.PersistentVolume]
	classes *controller.Informer[*storagev1.StorageClass]
	drivers *controller.Informer[*storagev1.CSIDriver]
	left    *controller.Informer[*storagev1.CSIStorageCapacity]
	events  *controller.Recorder

	mu    sync.Mutex
	taken map[string]bool // the names of volumes that were chosen for a claim, but do not show that yet
}

// Name implements scheduler.Plugin.
func (*VolumeBinding) Name() string { return "VolumeBinding" }

// Inform implements scheduler.Informed.
func (p *VolumeBinding) Inform(m *controller.Manager, changed func()) {
	p.client, p.taken, p.events = m.Client(), map[string]bool{}, m.Recorder("scheduler")
	p.claims, p.volumes = controller.InformerFor(m, kind.PersistentVolumeClaim), controller.InformerFor(m, kind.PersistentVolume)
	p.classes = controller.InformerFor(m, kind.StorageClass)
	p.drivers, p.left = controller.InformerFor(m, kind.CSIDriver), controller.InformerFor(m, kind.CSIStorageCapacity)
	p.drivers.OnChange(func(_, _ *storagev1.CSIDriver) { changed() })
	p.left.OnChange(func(old, now *storagev1.CSIStorageCapacity) {
		if now != nil && (old == nil || volumerules.Largest(now).Cmp(*volumerules.Largest(old)) > 0) {
			changed()
		}
	})
	p.claims.OnChange(func(_, _ *corev1.PersistentVolumeClaim) { changed() })
	p.volumes.OnChange(func(_, _ *corev1.PersistentVolume) { changed() })
	p.classes.OnChange(func(_, _ *storagev1.StorageClass) { changed() })
}

// Requeue implements scheduler.Requeuer.
func (*VolumeBinding) Requeue(_ *scheduler.Unit, e scheduler.Event) bool { return nodeChanged(e) }

// volumeState is what a pod's claims require of a node.
type volumeState struct {
	bound   []*corev1.PersistentVolume // nil for a missing volume
	waiting []waitingClaim
	free    []*corev1.PersistentVolume // available to the waiting claims
	left    []*storagev1.CSIStorageCapacity
}

// waitingClaim is a claim that gets its volume once a node is chosen.
type waitingClaim struct {
	*corev1.PersistentVolumeClaim
	class  *storagev1.StorageClass
	driver *storagev1.CSIDriver // nil if unknown
}

// PreFilter implements scheduler.PreFilter. It checks that the pod's claims exist and that those with immediate binding
// are bound.
func (p *VolumeBinding) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if p.claims == nil {
		return nil
	}
	var s volumeState
	immediate := false
	for i := range c.Unit.Pod.Spec.Volumes {
		claim, v := claimOf(p.claims, c.Unit.Pod, &c.Unit.Pod.Spec.Volumes[i])
		if v != nil {
			return v
		}
		if claim == nil {
			continue
		}
		_, bound := claim.Annotations[persistent.BindCompleted]
		class, _ := p.classes.Get("", persistent.ClaimClass(claim))
		switch {
		case bound && claim.Spec.VolumeName != "":
			volume, _ := p.volumes.Get("", claim.Spec.VolumeName)
			s.bound = append(s.bound, volume)
		case claim.Spec.VolumeName == "" && class != nil && persistent.ClassWaits(class):
			driver, _ := p.drivers.Get("", class.Provisioner)
			s.waiting = append(s.waiting, waitingClaim{claim, class, driver})
		default:
			immediate = true
		}
	}
	if immediate {
		return scheduler.RejectForGood("pod has unbound immediate PersistentVolumeClaims")
	}
	if len(s.waiting) > 0 {
		// Small claims choose first, and leave the large volumes to the others.
		slices.SortStableFunc(s.waiting, func(a, b waitingClaim) int {
			return a.Spec.Resources.Requests.Storage().Cmp(*b.Spec.Resources.Requests.Storage())
		})
		s.free, s.left = p.free(), p.left.List()
	}
	scheduler.Save(c, s)
	return nil
}

// claimOf returns the claim of a pod's volume, or nil without a verdict if the volume has none.
func claimOf(claims *controller.Informer[*corev1.PersistentVolumeClaim], pod *corev1.Pod, v *corev1.Volume) (*corev1.PersistentVolumeClaim, *scheduler.Verdict) {
	name := persistent.ClaimOf(pod, v)
	if name == "" {
		return nil, nil
	}
	claim, ok := claims.Get(pod.Namespace, name)
	switch {
	case !ok && v.Ephemeral != nil:
		return nil, scheduler.RejectForGood("waiting for ephemeral volume controller to create the persistentvolumeclaim %q", name)
	case !ok:
		return nil, scheduler.RejectForGood("persistentvolumeclaim %q not found", name)
	case claim.Status.Phase == corev1.ClaimLost:
		return nil, scheduler.RejectForGood("persistentvolumeclaim %q bound to non-existent persistentvolume %q", name, claim.Spec.VolumeName)
	case claim.DeletionTimestamp != nil:
		return nil, scheduler.RejectForGood("persistentvolumeclaim %q is being deleted", name)
	}
	if err := persistent.ClaimIsFor(pod, v, claim); err != nil {
		return nil, scheduler.RejectForGood("%s", err.Error())
	}
	return claim, nil
}

// free returns the volumes that are unclaimed, or reserved for a claim that is not bound yet.
func (p *VolumeBinding) free() []*corev1.PersistentVolume {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(p.volumes.List(), func(v *corev1.PersistentVolume) bool {
		return p.taken[v.Name] || v.Status.Phase == corev1.VolumeBound
	})
}

// Filter implements scheduler.Filter.
func (p *VolumeBinding) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[volumeState](c)
	for _, v := range s.bound {
		if v == nil {
			return scheduler.RejectForGood("node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)")
		}
		if !persistent.VolumeReaches(v, t.Node) {
			return scheduler.RejectForGood("node(s) didn't match PersistentVolume's node affinity")
		}
	}
	_, v := choose(&s, t.Node)
	return v
}

// choice holds the volumes for a pod's waiting claims on a node, by the index of the claim. A nil volume has to be provisioned.
type choice []*corev1.PersistentVolume

// choose finds volumes for the waiting claims on a node.
func choose(s *volumeState, node *corev1.Node) (choice, *scheduler.Verdict) {
	if len(s.waiting) == 0 {
		return nil, nil
	}
	out, free := make(choice, len(s.waiting)), s.free
	for i, c := range s.waiting {
		selected := c.Annotations[persistent.SelectedNode]
		if selected == "" {
			if v := persistent.VolumeFor(c.PersistentVolumeClaim, free, node); v != nil {
				out[i] = v
				free = slices.DeleteFunc(slices.Clone(free), func(o *corev1.PersistentVolume) bool { return o == v })
				continue
			}
		}
		canProvision := (selected == "" || selected == node.Name) && c.class.Provisioner != "kubernetes.io/no-provisioner" &&
			persistent.ClassReaches(c.class, node)
		if !canProvision || persistent.VolumeReservedFor(c.PersistentVolumeClaim, free) != nil { // which this node cannot reach
			return nil, scheduler.RejectForGood("node(s) didn't find available persistent volumes to bind")
		}
		if selected == "" && !volumerules.HasCapacity(c.driver, s.left, c.class.Name, c.Spec.Resources.Requests.Storage(), node) {
			return nil, scheduler.RejectForGood("node(s) did not have enough free storage")
		}
	}
	return out, nil
}

// Reserve implements scheduler.Reserve. It reserves the chosen volumes, and rejects the pod if another pod has taken
// one of them since Filter.
func (p *VolumeBinding) Reserve(_ context.Context, c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[volumeState](c)
	chosen, v := choose(&s, t.Node)
	if v != nil {
		return v
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, volume := range chosen {
		if volume != nil && p.taken[volume.Name] {
			return scheduler.Reject("persistent volume %q was taken for another pod", volume.Name)
		}
	}
	for _, volume := range chosen {
		if volume != nil {
			p.taken[volume.Name] = true
		}
	}
	scheduler.Save(c, chosen)
	return nil
}

// Unreserve implements scheduler.Reserve.
func (p *VolumeBinding) Unreserve(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) {
	chosen, _ := scheduler.Load[choice](c)
	p.release(chosen)
}

func (p *VolumeBinding) release(chosen choice) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, v := range chosen {
		if v != nil {
			delete(p.taken, v.Name)
		}
	}
}

// PreBind implements scheduler.PreBind. It assigns each unbound claim a volume or a node for provisioning, and waits
// until all claims are bound.
func (p *VolumeBinding) PreBind(ctx context.Context, c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[volumeState](c)
	chosen, _ := scheduler.Load[choice](c)
	if len(s.waiting) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, bindTimeout)
	defer cancel()
	for i, claim := range s.waiting {
		var err error
		if chosen[i] != nil {
			err = p.reserve(ctx, chosen[i], claim.PersistentVolumeClaim)
		} else {
			err = p.request(ctx, claim.PersistentVolumeClaim, t.Name)
		}
		if err != nil {
			return scheduler.Fail(fmt.Errorf("binding volumes: %w", err))
		}
	}
	p.release(chosen) // the volumes now show the reservation
	for i, claim := range s.waiting {
		settled := func(now *corev1.PersistentVolumeClaim, exists bool) bool {
			return !exists || now.UID != claim.UID || now.Status.Phase == corev1.ClaimBound ||
				(chosen[i] == nil && now.Annotations[persistent.SelectedNode] != t.Name)
		}
		soon, cancel := context.WithTimeout(ctx, quietFor)
		now, err := p.claims.WaitFor(soon, claim.Namespace, claim.Name, settled)
		cancel()
		if err != nil && ctx.Err() == nil {
			p.events.Event(c.Unit.Object, corev1.EventTypeNormal, "WaitForVolume",
				"waiting for node %s to have the volume of persistentvolumeclaim %q; see the claim's events", t.Name, claim.Name)
			now, err = p.claims.WaitFor(ctx, claim.Namespace, claim.Name, settled)
		}
		if err != nil {
			return scheduler.Fail(fmt.Errorf("binding volumes: %w", ctx.Err()))
		}
		if now == nil || now.UID != claim.UID || now.Status.Phase != corev1.ClaimBound {
			return scheduler.Fail(fmt.Errorf("binding volumes: provisioning failed for PVC %q", claim.Name))
		}
		if v, ok := p.volumes.Get("", now.Spec.VolumeName); ok && !persistent.VolumeReaches(v, t.Node) {
			return scheduler.Fail(fmt.Errorf("binding volumes: pv %q node affinity doesn't match node %q", v.Name, t.Name))
		}
	}
	return nil
}

// reserve assigns a volume to a claim. The binder completes the binding.
func (p *VolumeBinding) reserve(ctx context.Context, v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) error {
	written, err := client.For(p.client, kind.PersistentVolume).Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID != v.UID {
			return fmt.Errorf("persistent volume %q was replaced by another of its name", v.Name)
		}
		return persistent.ReserveVolume(now, c)
	})
	if err != nil {
		return err
	}
	return p.volumes.WaitWrite(ctx, written)
}

// request asks the provisioner to create a claim's volume for a node.
func (p *VolumeBinding) request(ctx context.Context, c *corev1.PersistentVolumeClaim, node string) error {
	written, err := client.For(p.client, kind.PersistentVolumeClaim).Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if now.UID != c.UID {
			return fmt.Errorf("claim %q was replaced by another of its name", c.Name)
		}
		if other := now.Annotations[persistent.SelectedNode]; other != "" && other != node {
			return fmt.Errorf("claim %q gets its volume on node %q, for another pod", c.Name, other)
		}
		metav1.SetMetaDataAnnotation(&now.ObjectMeta, persistent.SelectedNode, node)
		return nil
	})
	if err != nil {
		return err
	}
	return p.claims.WaitWrite(ctx, written)
}
