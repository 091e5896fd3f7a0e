package kubebuilder

import (
	"context"
	"errors"
	"flag"
	"log"
	"testing"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

var buggy = flag.Bool("buggy", false, "explore a version of the operator that cannot remove a node selector")

type CacheSpec struct {
	Image        string            `json:"image"`
	Replicas     int32             `json:"replicas"`
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
}

type CacheStatus struct {
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	ReadyReplicas      int32 `json:"readyReplicas,omitempty"`
}

type Cache = kind.Object[CacheSpec, CacheStatus]

var scheme = runtime.NewScheme()

func TestMain(m *testing.M) {
	ctrl.SetLogger(logr.Discard())
	caches := kind.Must(kind.Define[CacheSpec, CacheStatus]("example.com/v1", "Cache"))
	if err := errors.Join(appsv1.AddToScheme(scheme), caches.AddToScheme(scheme)); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

// CacheReconciler keeps a Deployment for each Cache.
type CacheReconciler struct{ client.Client }

func (r *CacheReconciler) SetupWithManager(m ctrl.Manager) error {
	m.GetWebhookServer().Register("/validate-cache", &admission.Webhook{Handler: admission.HandlerFunc(validate)})
	return ctrl.NewControllerManagedBy(m).For(&Cache{}).Owns(&appsv1.Deployment{}).Complete(r)
}

func validate(_ context.Context, req admission.Request) admission.Response {
	if len(req.Name) > 63 {
		return admission.Denied("the name must fit in a label")
	}
	return admission.Allowed("")
}

func (r *CacheReconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	cache := &Cache{}
	if err := r.Get(ctx, req.NamespacedName, cache); err != nil || cache.DeletionTimestamp != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	d := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: req.Namespace, Name: req.Name}}
	_, err := ctrl.CreateOrUpdate(ctx, r, d, func() error {
		pod := &d.Spec.Template
		if d.Spec.Selector == nil {
			pod.Labels = map[string]string{"cache": cache.Name}
			pod.Spec.Containers = []corev1.Container{{Name: "cache"}}
			d.Spec.Selector = &metav1.LabelSelector{MatchLabels: pod.Labels}
		}
		d.Spec.Replicas = &cache.Spec.Replicas
		pod.Spec.Containers[0].Image = cache.Spec.Image
		if !*buggy || cache.Spec.NodeSelector != nil {
			pod.Spec.NodeSelector = cache.Spec.NodeSelector
		}
		return ctrl.SetControllerReference(cache, d, r.Scheme())
	})
	status := CacheStatus{ObservedGeneration: cache.Generation, ReadyReplicas: d.Status.ReadyReplicas}
	if err != nil || cache.Status == status {
		return ctrl.Result{}, err
	}
	cache.Status = status
	return ctrl.Result{}, r.Status().Update(ctx, cache)
}
