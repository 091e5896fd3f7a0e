package authz

import (
	corev1 "k8s.io/api/core/v1"

	certificatesv1 "k8s.io/api/certificates/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// graph knows which nodes have to do with an object: through a pod that uses it, through a volume whose claim a pod uses, or
// because it names the node. Its methods that write are mirror's, under its lock.
type graph struct {
	pods    map[object]*placed
	uses    map[thing]map[string]int      // how many pods of each node use it
	volumes map[string]*volume            // persistent volumes that are claimed
	through map[object]map[string]*volume // the volumes that a secret is for
	named   map[thing]string              // the node that an object names
}

// thing is an object that nodes may have to do with.
type thing struct {
	kind what
	object
}

type what uint8

const (
	aPod what = iota
	aSecret
	aConfigMap
	aServiceAccount
	aClaim
	aResourceClaim
	aVolume
	anAttachment
	aSlice
	aCertificateRequest
	aNamespace
)

// placed is a pod on a node with what it uses. A pod's references are immutable but for those that are compared here.
type placed struct {
	uid       types.UID
	node      string
	ephemeral int
	claims    []string // resource claims made for it
	uses      []thing
}

// volume is a persistent volume.
type volume struct {
	claim   object
	secrets []object
}

func (g *graph) clear() {
	*g = graph{
		pods: map[object]*placed{}, uses: map[thing]map[string]int{}, volumes: map[string]*volume{},
		through: map[object]map[string]*volume{}, named: map[thing]string{},
	}
}

// concerns reports whether a node has to do with an object.
func (g *graph) concerns(node string, t thing) bool {
	switch t.kind {
	case aPod:
		p := g.pods[t.object]
		return p != nil && p.node == node
	case aVolume:
		v := g.volumes[t.name]
		return v != nil && g.uses[thing{aClaim, v.claim}][node] > 0
	case anAttachment, aSlice, aCertificateRequest:
		return node != "" && g.named[t] == node
	}
	if g.uses[t][node] > 0 {
		return true
	}
	if t.kind == aSecret {
		for _, v := range g.through[t.object] {
			if g.uses[thing{aClaim, v.claim}][node] > 0 {
				return true
			}
		}
	}
	return false
}

func (g *graph) apply(e client.Event) {
	key, gone := object{e.Object.GetNamespace(), e.Object.GetName()}, e.Type == client.Deleted
	switch obj := e.Object.(type) {
	case *corev1.Pod:
		if gone {
			g.remove(key)
		} else {
			g.place(key, obj)
		}
	case *corev1.PersistentVolume:
		g.setVolume(obj, gone)
	case *storagev1.VolumeAttachment:
		g.name(thing{anAttachment, key}, obj.Spec.NodeName, gone)
	case *resourcev1.ResourceSlice:
		node := ""
		if obj.Spec.NodeName != nil {
			node = *obj.Spec.NodeName
		}
		g.name(thing{aSlice, key}, node, gone)
	case *certificatesv1.PodCertificateRequest:
		g.name(thing{aCertificateRequest, key}, string(obj.Spec.NodeName), gone)
	}
}

func (g *graph) name(t thing, node string, gone bool) {
	if gone || node == "" {
		delete(g.named, t)
	} else {
		g.named[t] = node
	}
}

func (g *graph) place(key object, pod *corev1.Pod) {
	if pod.Spec.NodeName == "" {
		return
	}
	if old := g.pods[key]; old != nil {
		if old.uid == pod.UID && old.node == pod.Spec.NodeName && old.ephemeral == len(pod.Spec.EphemeralContainers) && sameClaims(old.claims, pod) {
			return
		}
		g.remove(key)
	}
	p := &placed{uid: pod.UID, node: pod.Spec.NodeName, ephemeral: len(pod.Spec.EphemeralContainers), claims: claimsOf(pod)}
	if _, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; !mirror { // a node makes those itself: they may not open anything to it
		p.uses = append(usedBy(pod), thing{aNamespace, object{"", pod.Namespace}})
	}
	g.pods[key] = p
	for _, t := range p.uses {
		if g.uses[t] == nil {
			g.uses[t] = map[string]int{}
		}
		g.uses[t][p.node]++
	}
}

func (g *graph) remove(key object) {
	p := g.pods[key]
	if p == nil {
		return
	}
	delete(g.pods, key)
	for _, t := range p.uses {
		if g.uses[t][p.node]--; g.uses[t][p.node] == 0 {
			delete(g.uses[t], p.node)
		}
		if len(g.uses[t]) == 0 {
			delete(g.uses, t)
		}
	}
}

func (g *graph) setVolume(pv *corev1.PersistentVolume, gone bool) {
	if old := g.volumes[pv.Name]; old != nil {
		delete(g.volumes, pv.Name)
		for _, s := range old.secrets {
			if delete(g.through[s], pv.Name); len(g.through[s]) == 0 {
				delete(g.through, s)
			}
		}
	}
	if gone || pv.Spec.ClaimRef == nil {
		return
	}
	v := &volume{claim: object{pv.Spec.ClaimRef.Namespace, pv.Spec.ClaimRef.Name}, secrets: secretsOfVolume(pv)}
	g.volumes[pv.Name] = v
	for _, s := range v.secrets {
		if g.through[s] == nil {
			g.through[s] = map[string]*volume{}
		}
		g.through[s][pv.Name] = v
	}
}
