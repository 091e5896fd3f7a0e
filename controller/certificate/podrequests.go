package certificate

import (
	"context"
	"errors"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// keepPodRequests is how long PodCertificateRequests are kept: a node agent reads the result within seconds. Source:
// kube-controller-manager.
const keepPodRequests = 15 * time.Minute

// NewPodRequests registers a controller that deletes PodCertificateRequests 15 minutes after their creation. It does
// not sign them; that is up to their signers.
func NewPodRequests(m *controller.Manager) error {
	if m == nil {
		return errors.New("certificate: the manager is nil")
	}
	requests := controller.InformerFor(m, kind.PodCertificateRequest)
	_, err := controller.New(m, "podcertificaterequest-cleaner", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		r, ok := requests.Get(key.Namespace, key.Name)
		if !ok || r.DeletionTimestamp != nil {
			return controller.Result{}, nil
		}
		if left := elapsed.Now(ctx).Left(r.CreationTimestamp.Time, keepPodRequests); left > 0 {
			return controller.Result{RequeueAfter: left}, nil
		}
		return controller.Result{}, client.IgnoreNotFound(client.For(m.Client(), kind.PodCertificateRequest).Delete(ctx, r.Namespace, r.Name, client.IfUID(r.UID)))
	}), controller.Config{}, controller.For(kind.PodCertificateRequest, controller.Where(func(old, now *certificatesv1.PodCertificateRequest) bool {
		return old == nil || now == nil
	})))
	return err
}
