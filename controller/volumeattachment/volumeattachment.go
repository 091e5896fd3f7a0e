package volumeattachment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/podset"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

const (
	byVolume = "volumeattachment-volume" // attachments by their volume
	byNode   = "volumeattachment-node"   // attachments by their node
	byClaim  = "volumeattachment-claim"  // scheduled pods by the claims that they use
	byListed = "volumeattachment-listed" // nodes by the volumes that their status lists as attached or in use
	byHandle = "volumeattachment-handle" // PersistentVolumes by their driver and handle
)

type reconciler struct {
	client      client.Client
	volumes     *controller.Informer[*corev1.PersistentVolume]
	claims      *controller.Informer[*corev1.PersistentVolumeClaim]
	pods        *controller.Informer[*corev1.Pod]
	placed      podset.Placed
	nodes       *controller.Informer[*corev1.Node]
	drivers     *controller.Informer[*storagev1.CSIDriver]
	attachments *controller.Informer[*storagev1.VolumeAttachment]
	recorder    *controller.Recorder

	mu     sync.Mutex
	memory map[controller.Key]memory
}

// memory is the state that no API object records.
type memory struct {
	idle map[string]time.Time // since when no pod on a node has used the volume
	told map[types.UID]string // the last event message of each pod
}

// New registers the attach/detach controller with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("volumeattachment: the manager is nil")
	}
	r := &reconciler{
		client: m.Client(), volumes: controller.InformerFor(m, kind.PersistentVolume), claims: controller.InformerFor(m, kind.PersistentVolumeClaim),
		pods: controller.InformerFor(m, kind.Pod), nodes: controller.InformerFor(m, kind.Node), drivers: controller.InformerFor(m, kind.CSIDriver),
		attachments: controller.InformerFor(m, kind.VolumeAttachment), recorder: m.Recorder("attachdetach-controller"),
		memory: map[controller.Key]memory{},
	}
	placed, err := podset.PlacedIn(r.pods)
	err = errors.Join(err, r.pods.AddIndex(byClaim, func(p *corev1.Pod) []string {
		if !uses(p) {
			return nil
		}
		return claimsOf(p)
	}), r.attachments.AddIndex(byVolume, func(a *storagev1.VolumeAttachment) []string { return []string{persistent.AttachedVolume(a)} }),
		r.attachments.AddIndex(byNode, func(a *storagev1.VolumeAttachment) []string { return []string{a.Spec.NodeName} }),
		r.nodes.AddIndex(byListed, namesOn), r.volumes.AddIndex(byHandle, func(v *corev1.PersistentVolume) []string {
			if v.Spec.CSI == nil {
				return nil
			}
			return []string{nameOf(v)}
		}))
	if err != nil {
		return err
	}
	r.placed = placed
	_, err = controller.New(m, "attachdetach", r, controller.Config{Workers: 4},
		controller.Watches(kind.PersistentVolume, r.keysOfVolume, controller.Where(func(old, now *corev1.PersistentVolume) bool {
			return old == nil || now == nil || old.UID != now.UID || old.Status.Phase != now.Status.Phase ||
				!equality.Semantic.DeepEqual(old.Spec.ClaimRef, now.Spec.ClaimRef) || exclusive(old) != exclusive(now)
		})),
		controller.Watches(kind.VolumeAttachment, r.keysOfAttachment),
		controller.Watches(kind.PersistentVolumeClaim, r.keysOfClaim, controller.Where(func(old, now *corev1.PersistentVolumeClaim) bool {
			return old == nil || now == nil || old.Spec.VolumeName != now.Spec.VolumeName
		})),
		controller.Watches(kind.Pod, r.volumesOf, controller.Where(func(old, now *corev1.Pod) bool {
			return old == nil || now == nil || uses(old) != uses(now)
		})),
		controller.Watches(kind.Node, r.on, controller.Where(nodeMatters)),
		controller.Watches(kind.CSIDriver, r.of))
	return err
}

// uses reports whether a pod may have its volumes mounted.
func uses(p *corev1.Pod) bool { return p.Spec.NodeName != "" && !controller.PodEnded(p) }

func claimsOf(p *corev1.Pod) []string {
	var out []string
	for i := range p.Spec.Volumes {
		if name := persistent.ClaimOf(p, &p.Spec.Volumes[i]); name != "" {
			out = append(out, p.Namespace+"/"+name)
		}
	}
	return out
}

func (r *reconciler) volumesOf(p *corev1.Pod) []controller.Key {
	var keys []controller.Key
	for i := range p.Spec.Volumes {
		if name := persistent.ClaimOf(p, &p.Spec.Volumes[i]); name != "" {
			if c, ok := r.claims.Get(p.Namespace, name); ok {
				keys = append(keys, r.keysOfClaim(c)...)
			} else { // the pod may hold an attachment
				keys = append(keys, r.attachedTo(p.Spec.NodeName)...)
			}
		}
	}
	return keys
}

// attachedTo returns the keys of a node's attachments.
func (r *reconciler) attachedTo(node string) (keys []controller.Key) {
	for _, a := range r.attachments.ByIndex(byNode, node) {
		keys = append(keys, r.keysOfAttachment(a)...)
	}
	return keys
}

// on returns the keys of the volumes that a node has or needs.
func (r *reconciler) on(n *corev1.Node) []controller.Key {
	keys := r.attachedTo(n.Name)
	for _, p := range r.placed.On(n.Name) {
		keys = append(keys, r.volumesOf(p)...)
	}
	return keys
}

func nodeMatters(old, now *corev1.Node) bool {
	return old == nil || now == nil || controller.NodeReady(old) != controller.NodeReady(now) || outOfService(old) != outOfService(now) ||
		!slices.Equal(old.Status.VolumesInUse, now.Status.VolumesInUse) || !slices.Equal(old.Status.VolumesAttached, now.Status.VolumesAttached)
}

// of returns the keys of a driver's volumes.
func (r *reconciler) of(d *storagev1.CSIDriver) []controller.Key {
	var keys []controller.Key
	for _, v := range r.volumes.List() {
		if v.Spec.CSI != nil && v.Spec.CSI.Driver == d.Name {
			keys = append(keys, controller.Key{Name: nameOf(v)})
		}
	}
	return keys
}

// Reconcile implements controller.Reconciler for a driver's volume, or for a stray attachment.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	r.mu.Lock()
	old := r.memory[key]
	r.mu.Unlock()

	s := r.state(key)
	s.idle = old.idle
	d := decide(s, time.Now())
	r.remember(key, memory{idle: d.idle, told: r.tell(s, &d, old.told)})

	var errs []error
	for _, node := range d.unlist {
		errs = append(errs, r.unlist(ctx, node, func(name corev1.UniqueVolumeName) bool { return name == s.name }, true))
	}
	for _, a := range d.detach {
		errs = append(errs, r.detach(ctx, a, s.name, d.force[a.Spec.NodeName]))
	}
	for _, node := range d.list {
		errs = append(errs, r.list(ctx, node, s))
	}
	for _, node := range d.attach {
		i := slices.IndexFunc(s.pods, func(p *corev1.Pod) bool { return p.Spec.NodeName == node })
		errs = append(errs, r.attach(ctx, s.through[s.pods[i].UID], node))
	}
	return controller.Result{RequeueAfter: d.after}, errors.Join(errs...)
}

func (r *reconciler) remember(key controller.Key, m memory) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.memory[key] = m; len(m.idle)+len(m.told) == 0 {
		delete(r.memory, key)
	}
}

// state reads the caches. It decides nothing.
func (r *reconciler) state(key controller.Key) *state {
	s := &state{
		name: corev1.UniqueVolumeName(key.Name), through: map[types.UID]*corev1.PersistentVolume{}, nodes: map[string]*corev1.Node{},
		held: map[string]bool{}, doomed: map[string]bool{},
	}
	for _, n := range r.nodes.ByIndex(byListed, key.Name) {
		s.nodes[n.Name] = n
	}
	hasPod := map[string]bool{}
	for _, v := range r.volumes.ByIndex(byHandle, key.Name) {
		for _, p := range r.users(v) {
			if s.through[p.UID] == nil {
				s.through[p.UID] = v
				s.pods = append(s.pods, p)
			}
			s.exclusive = s.exclusive || exclusive(v)
			hasPod[p.Spec.NodeName] = true
			if n, ok := r.nodes.Get("", p.Spec.NodeName); ok {
				s.nodes[n.Name] = n
			}
		}
	}
	s.attached = r.attachmentsOf(key, s)
	for _, a := range s.attached {
		node := a.Spec.NodeName
		if n, ok := r.nodes.Get("", node); ok {
			s.nodes[node] = n
		}
		s.doomed[node] = !a.Status.Attached && r.source(a) == nil
		s.held[node] = !hasPod[node] && r.held(a) // which reads all pods of the node
	}
	return s
}

// exclusive reports whether a volume can be attached to only one node at a time. Without access modes, its driver decides.
func exclusive(v *corev1.PersistentVolume) bool {
	return len(v.Spec.AccessModes) > 0 && !slices.ContainsFunc(v.Spec.AccessModes, func(m corev1.PersistentVolumeAccessMode) bool {
		return m == corev1.ReadWriteMany || m == corev1.ReadOnlyMany
	})
}

// users returns the pods that need a volume to be attached.
func (r *reconciler) users(v *corev1.PersistentVolume) []*corev1.Pod {
	ref := v.Spec.ClaimRef
	if ref == nil || v.Spec.CSI.Driver == persistent.LocalVolumes {
		return nil
	}
	if d, ok := r.drivers.Get("", v.Spec.CSI.Driver); ok && d.Spec.AttachRequired != nil && !*d.Spec.AttachRequired {
		return nil
	}
	c, ok := r.claims.Get(ref.Namespace, ref.Name)
	if !ok || c.UID != ref.UID || c.Spec.VolumeName != v.Name {
		return nil
	}
	return slices.DeleteFunc(r.pods.ByIndex(byClaim, c.Namespace+"/"+c.Name), func(p *corev1.Pod) bool {
		return slices.ContainsFunc(p.Spec.Volumes, func(vol corev1.Volume) bool {
			return persistent.ClaimOf(p, &vol) == c.Name && persistent.ClaimIsFor(p, &vol, c) != nil
		})
	})
}

// tell records an event for each waiting pod, unless old has its reason. It returns the current reasons.
func (r *reconciler) tell(s *state, d *decision, old map[types.UID]string) map[types.UID]string {
	told := map[types.UID]string{}
	messages := map[*corev1.Pod]string{}
	for p, why := range d.refuse {
		messages[p] = fmt.Sprintf("Multi-Attach error for volume %q %s", s.through[p.UID].Name, why)
		told[p.UID] = messages[p]
	}
	for _, a := range s.attached {
		e := a.Status.AttachError
		for _, p := range s.pods {
			if e != nil && !a.Status.Attached && p.Spec.NodeName == a.Spec.NodeName {
				messages[p] = fmt.Sprintf("AttachVolume.Attach failed for volume %q : %s", s.through[p.UID].Name, e.Message)
				told[p.UID] = messages[p] + e.Time.String() // each attempt gets an event
			}
		}
	}
	for p, message := range messages {
		if old[p.UID] != told[p.UID] {
			r.recorder.Event(p, corev1.EventTypeWarning, "FailedAttachVolume", "%s", message)
		}
	}
	return told
}

func (r *reconciler) attach(ctx context.Context, v *corev1.PersistentVolume, node string) error {
	written, err := client.For(r.client, kind.VolumeAttachment).Create(ctx, &storagev1.VolumeAttachment{
		ObjectMeta: metav1.ObjectMeta{Name: persistent.AttachmentName(v.Spec.CSI.Driver, v.Spec.CSI.VolumeHandle, node)},
		Spec:       storagev1.VolumeAttachmentSpec{Attacher: v.Spec.CSI.Driver, NodeName: node, Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: &v.Name}},
	})
	if apierrors.IsAlreadyExists(err) {
		return nil // from an earlier attempt; its event triggers a reconcile
	}
	if err != nil {
		return fmt.Errorf("attach volume %s to node %s: %w", v.Name, node, err)
	}
	return r.attachments.WaitWrite(ctx, written) // another node must not get it too
}

// errInUse aborts a detach: the kubelet is about to mount the volume, or has not unmounted it.
var errInUse = errors.New("in use")

// unlist removes a volume from a node's volumesAttached, after which the kubelet does not mount it.
func (r *reconciler) unlist(ctx context.Context, node string, is func(corev1.UniqueVolumeName) bool, force bool) error {
	_, err := client.For(r.client, kind.Node).MutateStatus(ctx, "", node, func(now *corev1.Node) error {
		if !force && slices.ContainsFunc(now.Status.VolumesInUse, is) {
			return errInUse
		}
		now.Status.VolumesAttached = slices.DeleteFunc(now.Status.VolumesAttached, func(v corev1.AttachedVolume) bool { return is(v.Name) })
		return nil
	})
	return client.IgnoreNotFound(err)
}

func (r *reconciler) detach(ctx context.Context, a *storagev1.VolumeAttachment, name corev1.UniqueVolumeName, force bool) error {
	err := r.unlist(ctx, a.Spec.NodeName, func(n corev1.UniqueVolumeName) bool { return n == name || isFor(a, string(n)) }, force)
	if errors.Is(err, errInUse) {
		return nil // the node's next status triggers a reconcile
	}
	if err != nil {
		return fmt.Errorf("detach volume %s from node %s: %w", persistent.AttachedVolume(a), a.Spec.NodeName, err)
	}
	return client.IgnoreNotFound(client.For(r.client, kind.VolumeAttachment).Delete(ctx, "", a.Name, client.IfUID(a.UID)))
}

// list adds a volume to a node's volumesAttached, which tells the kubelet that it is attached.
func (r *reconciler) list(ctx context.Context, node string, s *state) error {
	i := slices.IndexFunc(s.attached, func(a *storagev1.VolumeAttachment) bool { return a.Spec.NodeName == node })
	a, err := client.For(r.client, kind.VolumeAttachment).Get(ctx, "", s.attached[i].Name)
	if err != nil || a.DeletionTimestamp != nil || !a.Status.Attached {
		return client.IgnoreNotFound(err) // the cache is stale; its event triggers a reconcile
	}
	_, err = client.For(r.client, kind.Node).MutateStatus(ctx, "", node, func(now *corev1.Node) error {
		attached := slices.DeleteFunc(slices.Clone(now.Status.VolumesAttached), func(v corev1.AttachedVolume) bool { return v.Name == s.name })
		now.Status.VolumesAttached = append(attached, corev1.AttachedVolume{Name: s.name})
		slices.SortFunc(now.Status.VolumesAttached, func(a, b corev1.AttachedVolume) int { return cmp.Compare(a.Name, b.Name) })
		return nil
	})
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	for _, p := range s.pods {
		if p.Spec.NodeName == node {
			r.recorder.Event(p, corev1.EventTypeNormal, "SuccessfulAttachVolume", "AttachVolume.Attach succeeded for volume %q",
				s.through[p.UID].Name)
		}
	}
	return nil
}
