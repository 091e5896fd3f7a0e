package builtin

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

const (
	defaultStorageClass     = "storageclass.kubernetes.io/is-default-class"
	defaultStorageClassBeta = "storageclass.beta.kubernetes.io/is-default-class"
	ingressClassAnnotation  = "kubernetes.io/ingress.class"
)

// DefaultClasses gives claims and ingresses that name no class the cluster's default one, if there is one: of several the newest.
func DefaultClasses(c client.Client) admission.Plugin {
	return admission.Plugin{Name: "DefaultClass", Mutate: func(ctx context.Context, r *admission.Request) error {
		if r.Verb != client.Create || r.Subresource != "" {
			return nil
		}
		switch obj := r.Object.(type) {
		case *corev1.PersistentVolumeClaim:
			if _, said := obj.Annotations[corev1.BetaStorageClassAnnotation]; said || obj.Spec.StorageClassName != nil {
				return nil
			}
			name, err := defaultClass(ctx, client.For(c, kind.StorageClass), defaultStorageClass, defaultStorageClassBeta)
			obj.Spec.StorageClassName = name
			return err
		case *networkingv1.Ingress:
			if _, said := obj.Annotations[ingressClassAnnotation]; said || obj.Spec.IngressClassName != nil {
				return nil
			}
			name, err := defaultClass(ctx, client.For(c, kind.IngressClass), networkingv1.AnnotationIsDefaultIngressClass)
			obj.Spec.IngressClassName = name
			return err
		}
		return nil
	}}
}

// defaultClass is the name of the newest class with one of the annotations; nil when there is none.
func defaultClass[T kind.Instance](ctx context.Context, classes client.Typed[T], annotations ...string) (*string, error) {
	page, err := classes.List(ctx, client.Cached())
	if err != nil {
		return nil, err
	}
	marked := slices.DeleteFunc(page.Items, func(class T) bool {
		return !slices.ContainsFunc(annotations, func(a string) bool { return class.GetAnnotations()[a] == "true" })
	})
	if len(marked) == 0 {
		return nil, nil
	}
	newest := slices.MinFunc(marked, func(a, b T) int {
		at, bt := a.GetCreationTimestamp(), b.GetCreationTimestamp()
		return cmp.Or(bt.Compare(at.Time), cmp.Compare(a.GetName(), b.GetName()))
	})
	return new(newest.GetName()), nil
}

// ClaimGrowth refuses to let a claim ask for more than it has, unless it is bound and its StorageClass has allowVolumeExpansion: nobody would make its
// volume larger. It is kube-apiserver's plugin PersistentVolumeClaimResize. c must be able to get StorageClasses.
func ClaimGrowth(c client.Client) admission.Plugin {
	classes := client.For(c, kind.StorageClass)
	return admission.Plugin{Name: "PersistentVolumeClaimResize", Validate: func(ctx context.Context, r *admission.Request) error {
		now, ok := r.Object.(*corev1.PersistentVolumeClaim)
		old, was := r.Old.(*corev1.PersistentVolumeClaim)
		if !ok || !was || r.Verb != client.Update || r.Subresource != "" || now.Spec.Resources.Requests.Storage().Cmp(*old.Spec.Resources.Requests.Storage()) <= 0 {
			return nil
		}
		if old.Status.Phase != corev1.ClaimBound {
			return admission.Forbidden(r, "Only bound persistent volume claims can be expanded")
		}
		name := storageClassOf(now, deref(now.Spec.StorageClassName))
		if name != "" && name == storageClassOf(old, deref(old.Spec.StorageClassName)) {
			class, err := classes.Get(ctx, "", name, client.Cached())
			if client.IgnoreNotFound(err) != nil {
				return err
			}
			if err == nil && deref(class.AllowVolumeExpansion) {
				return nil
			}
		}
		return admission.Forbidden(r, "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize")
	}}
}

// TaintNewNodes keeps pods from a new node until the node controller, which takes the taint away, has seen it ready. Use it only with that.
func TaintNewNodes() admission.Plugin {
	return admission.Plugin{Name: "TaintNodesByCondition", Mutate: func(_ context.Context, r *admission.Request) error {
		node, ok := r.Object.(*corev1.Node)
		if !ok || r.Verb != client.Create || r.Subresource != "" {
			return nil
		}
		taint := corev1.Taint{Key: corev1.TaintNodeNotReady, Effect: corev1.TaintEffectNoSchedule}
		if !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
			node.Spec.Taints = append(node.Spec.Taints, taint)
		}
		return nil
	}}
}

// ProtectVolumes gives new volumes, claims and VolumeAttributesClasses the finalizers that keep them as long as they are used. Use it only with controller/volumeprotection,
// which takes them away.
func ProtectVolumes() admission.Plugin {
	return admission.Plugin{Name: "StorageObjectInUseProtection", Mutate: func(_ context.Context, r *admission.Request) error {
		if r.Verb != client.Create || r.Subresource != "" {
			return nil
		}
		finalizer := ""
		switch r.Object.(type) {
		case *corev1.PersistentVolume:
			finalizer = persistent.VolumeFinalizer
		case *corev1.PersistentVolumeClaim:
			finalizer = persistent.ClaimFinalizer
		case *storagev1.VolumeAttributesClass:
			finalizer = persistent.AttributesClassFinalizer
		default:
			return nil
		}
		if has := r.Object.GetFinalizers(); !slices.Contains(has, finalizer) {
			r.Object.SetFinalizers(append(has[:len(has):len(has)], finalizer))
		}
		return nil
	}}
}
