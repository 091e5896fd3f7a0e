package clusterinfo

import (
	"context"
	"errors"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Name is the name of the ConfigMap in the kube-public namespace, and Kubeconfig is the key of the data that is signed.
const (
	Name       = "cluster-info"
	Kubeconfig = "kubeconfig"
)

type reconciler struct {
	client  client.Client
	maps    *controller.Informer[*corev1.ConfigMap]
	secrets *controller.Informer[*corev1.Secret]
}

// New registers the bootstrap signer with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("clusterinfo: the manager is nil")
	}
	r := &reconciler{client: m.Client(), maps: controller.InformerFor(m, kind.ConfigMap), secrets: controller.InformerFor(m, kind.Secret)}
	self := controller.Key{Namespace: metav1.NamespacePublic, Name: Name}
	_, err := controller.New(m, "clusterinfo", r, controller.Config{},
		controller.For(kind.ConfigMap, controller.Where(func(_, now *corev1.ConfigMap) bool { return now != nil && controller.KeyOf(now) == self })),
		controller.Watches(kind.Secret, func(s *corev1.Secret) []controller.Key {
			if !isToken(s) {
				return nil
			}
			return []controller.Key{self}
		}))
	return err
}

func isToken(s *corev1.Secret) bool {
	return s.Namespace == metav1.NamespaceSystem && s.Type == corev1.SecretTypeBootstrapToken
}

// Reconcile implements controller.Reconciler for the ConfigMap.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	info, ok := r.maps.Get(key.Namespace, key.Name)
	if !ok || info.DeletionTimestamp != nil {
		return controller.Result{}, nil
	}
	now := time.Now()
	data, until := signed(info.Data, r.secrets.InNamespace(metav1.NamespaceSystem), now)
	var again controller.Result
	if !until.IsZero() {
		again.RequeueAfter = until.Sub(now)
	}
	if maps.Equal(data, info.Data) {
		return again, nil
	}
	changed := info.DeepCopy()
	changed.Data = data
	_, err := client.For(r.client, kind.ConfigMap).Update(ctx, changed)
	return again, client.IgnoreNotFound(err)
}
