package volumedriver

import (
	"fmt"
	"hash/fnv"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// The StorageClass parameters that are meant for the caller of the driver. Source: external-provisioner.
const (
	reserved  = "csi.storage.k8s.io/"
	fsTypeKey = reserved + "fstype"
)

// volumeFinalizer keeps a PersistentVolume until its data is deleted. Kubernetes' external provisioners use the same name.
const volumeFinalizer = "external-provisioner.volume.kubernetes.io/finalizer"

// The annotations with which external-provisioner names the Secret that the driver needs to delete a volume.
const (
	deletionSecret          = "volume.kubernetes.io/provisioner-deletion-secret-name"
	deletionSecretNamespace = "volume.kubernetes.io/provisioner-deletion-secret-namespace"
)

// nameOf returns the name of the volume that is provisioned for a claim.
func nameOf(c *corev1.PersistentVolumeClaim) string { return "pvc-" + string(c.UID) }

// order holds everything about a claim that goes into the driver's request and the PersistentVolume.
type order struct {
	claim      *corev1.PersistentVolumeClaim
	class      *storagev1.StorageClass
	attributes *storagev1.VolumeAttributesClass // nil if there is none
	source     *csi.VolumeContentSource         // nil for an empty volume
	topology   *csi.TopologyRequirement         // nil means anywhere
	counts     bool                             // the driver distinguishes one writer on a node from several
}

// objection returns why the driver can never be asked for a claim's volume, or nil if it can.
func (o *order) objection(driver string) error {
	if o.claim.Spec.Selector != nil {
		return fmt.Errorf("claim Selector is not supported")
	}
	if o.attributes != nil && o.attributes.DriverName != driver {
		return fmt.Errorf("VolumeAttributesClass %q is for driver %s, and the claim's class for %s", o.attributes.Name, o.attributes.DriverName, driver)
	}
	for key := range o.class.Parameters {
		name, ok := strings.CutPrefix(key, reserved)
		refersToSecret := strings.HasSuffix(name, "secret-name") || strings.HasSuffix(name, "secret-namespace")
		if ok && key != fsTypeKey && !refersToSecret {
			return fmt.Errorf("found unknown parameter key %q with reserved namespace %s", key, reserved)
		}
	}
	return nil
}

// fsType returns the class's file system type. The parameters without the prefix are the legacy form.
func (o *order) fsType() string {
	if t := o.class.Parameters[fsTypeKey]; t != "" {
		return t
	}
	return o.class.Parameters["fstype"]
}

// request returns the request for the driver.
func (o *order) request() *csi.CreateVolumeRequest {
	size := o.claim.Spec.Resources.Requests[corev1.ResourceStorage]
	r := &csi.CreateVolumeRequest{
		Name: nameOf(o.claim), CapacityRange: &csi.CapacityRange{RequiredBytes: size.Value()}, VolumeContentSource: o.source, AccessibilityRequirements: o.topology,
		Parameters: map[string]string{},
	}
	for _, m := range o.claim.Spec.AccessModes {
		r.VolumeCapabilities = append(r.VolumeCapabilities, csivolume.Capability(csivolume.AccessMode(m, o.counts), isBlock(o.claim.Spec.VolumeMode), o.fsType(), o.class.MountOptions))
	}
	for key, value := range o.class.Parameters {
		if !strings.HasPrefix(key, reserved) && key != "fstype" {
			r.Parameters[key] = value
		}
	}
	if o.attributes != nil {
		r.MutableParameters = o.attributes.Parameters
	}
	return r
}

// secretFor returns the Secret that the class's parameters name for one kind of calls, such as "provisioner", or nil. The parameters may
// refer to the claim and its volume with ${pvc.name}, ${pvc.namespace}, ${pv.name} and ${pvc.annotations['KEY']}. The namespace may use
// only ${pvc.namespace} and ${pv.name}.
func (o *order) secretFor(calls string) (*corev1.SecretReference, error) {
	p := o.class.Parameters
	nameKey, namespaceKey := reserved+calls+"-secret-name", reserved+calls+"-secret-namespace"
	if p[nameKey] == "" && p[namespaceKey] == "" { // fall back to the Secret for all calls
		nameKey, namespaceKey = reserved+"secret-name", reserved+"secret-namespace"
	}
	if p[nameKey] == "" && p[namespaceKey] == "" {
		return nil, nil
	}
	if p[nameKey] == "" || p[namespaceKey] == "" {
		return nil, fmt.Errorf("StorageClass %s: either name and namespace of a secret have to be specified in its parameters, or neither: %s, %s", o.class.Name, nameKey, namespaceKey)
	}
	values := map[string]string{"pv.name": nameOf(o.claim), "pvc.namespace": o.claim.Namespace}
	namespace, err := expand(p[namespaceKey], values)
	if err != nil {
		return nil, fmt.Errorf("StorageClass %s: %s: %w", o.class.Name, namespaceKey, err)
	}
	values["pvc.name"] = o.claim.Name
	for key, value := range o.claim.Annotations {
		values["pvc.annotations['"+key+"']"] = value
	}
	name, err := expand(p[nameKey], values)
	if err != nil {
		return nil, fmt.Errorf("StorageClass %s: %s: %w", o.class.Name, nameKey, err)
	}
	return &corev1.SecretReference{Namespace: namespace, Name: name}, nil
}

func expand(template string, values map[string]string) (string, error) {
	var unknown []string
	out := os.Expand(template, func(key string) string {
		value, ok := values[key]
		if !ok {
			unknown = append(unknown, key)
		}
		return value
	})
	if len(unknown) > 0 {
		return "", fmt.Errorf("%q: there is no %q; known are %q", template, unknown, slices.Sorted(maps.Keys(values)))
	}
	return out, nil
}

// volume returns the PersistentVolume for a volume that the driver has created.
func (o *order) volume(driver string, made *csi.Volume) (*corev1.PersistentVolume, error) {
	c, class := o.claim, o.class
	size := c.Spec.Resources.Requests[corev1.ResourceStorage]
	if made.CapacityBytes > 0 && made.CapacityBytes != size.Value() {
		size = *resource.NewQuantity(made.CapacityBytes, resource.BinarySI)
	}
	source := &corev1.CSIPersistentVolumeSource{Driver: driver, VolumeHandle: made.VolumeId, VolumeAttributes: made.VolumeContext}
	if !isBlock(c.Spec.VolumeMode) {
		source.FSType = o.fsType()
	}
	for calls, to := range map[string]**corev1.SecretReference{
		"controller-publish": &source.ControllerPublishSecretRef, "node-stage": &source.NodeStageSecretRef, "node-publish": &source.NodePublishSecretRef,
		"controller-expand": &source.ControllerExpandSecretRef, "node-expand": &source.NodeExpandSecretRef,
	} {
		ref, err := o.secretFor(calls)
		if err != nil {
			return nil, err
		}
		*to = ref
	}
	v := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: nameOf(c), Finalizers: []string{volumeFinalizer}, Annotations: map[string]string{persistent.ProvisionedBy: driver}},
		Spec: corev1.PersistentVolumeSpec{
			Capacity: corev1.ResourceList{corev1.ResourceStorage: size}, AccessModes: c.Spec.AccessModes, StorageClassName: class.Name, VolumeMode: c.Spec.VolumeMode,
			MountOptions: class.MountOptions, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			ClaimRef:               &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID},
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: source}, NodeAffinity: affinity(made.AccessibleTopology),
		},
	}
	if class.ReclaimPolicy != nil {
		v.Spec.PersistentVolumeReclaimPolicy = *class.ReclaimPolicy
	}
	if o.attributes != nil {
		v.Spec.VolumeAttributesClassName = &o.attributes.Name
	}
	ref, err := o.secretFor("provisioner")
	if ref != nil {
		v.Annotations[deletionSecret], v.Annotations[deletionSecretNamespace] = ref.Name, ref.Namespace
	}
	return v, err
}

// affinity returns the node affinity that schedules a volume's pods where the volume is accessible.
func affinity(from []*csi.Topology) *corev1.VolumeNodeAffinity {
	var terms []corev1.NodeSelectorTerm
	for _, t := range from {
		var term corev1.NodeSelectorTerm
		for _, key := range slices.Sorted(maps.Keys(t.Segments)) {
			term.MatchExpressions = append(term.MatchExpressions, corev1.NodeSelectorRequirement{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{t.Segments[key]}})
		}
		if len(term.MatchExpressions) > 0 {
			terms = append(terms, term)
		}
	}
	if len(terms) == 0 {
		return nil
	}
	return &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: terms}}
}

// place is a topology segment: a part of the cluster that a driver identifies by the labels of its nodes.
type place map[string]string

// String returns a canonical form that is the same for equal places.
func (p place) String() string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p)) {
		b.WriteString(key + "=" + p[key] + ",")
	}
	return b.String()
}

// placeOf returns a node's topology segment for a driver, or nil if the driver is not registered there or reports no topology.
func placeOf(node *corev1.Node, host *storagev1.CSINode, driver string) place {
	if host == nil {
		return nil
	}
	for _, d := range host.Spec.Drivers {
		if d.Name != driver || len(d.TopologyKeys) == 0 {
			continue
		}
		p := place{}
		for _, key := range d.TopologyKeys {
			value, ok := node.Labels[key]
			if !ok {
				return nil // the kubelet is about to add the label
			}
			p[key] = value
		}
		return p
	}
	return nil
}

// requirement returns the requisite and the preferred topology of a volume. It prefers the node of the first pod. If that does not matter,
// it rotates by the claim's name, so that the claims of a StatefulSet are spread. places are the segments that the class allows.
func requirement(claim string, places []place, chosen place) *csi.TopologyRequirement {
	if len(places) == 0 {
		return nil
	}
	sorted := slices.SortedFunc(slices.Values(places), func(a, b place) int { return strings.Compare(a.String(), b.String()) })
	sorted = slices.CompactFunc(sorted, func(a, b place) bool { return maps.Equal(a, b) })
	first := slices.IndexFunc(sorted, func(p place) bool { return maps.Equal(p, chosen) })
	if first < 0 {
		first = turn(claim) % len(sorted)
	}
	r := &csi.TopologyRequirement{}
	for i := range sorted {
		r.Requisite = append(r.Requisite, &csi.Topology{Segments: sorted[i]})
		r.Preferred = append(r.Preferred, &csi.Topology{Segments: sorted[(first+i)%len(sorted)]})
	}
	return r
}

// turn returns a number for a claim, which is consecutive for web-0, web-1 and so on.
func turn(claim string) int {
	base, ordinal := claim, 0
	if i := strings.LastIndexByte(claim, '-'); i >= 0 {
		if n, err := strconv.Atoi(claim[i+1:]); err == nil && n >= 0 && n < 1<<20 {
			base, ordinal = claim[:i], n
		}
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(base))
	return int(h.Sum32()%(1<<20)) + ordinal
}
