package trustbundle

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Signer is the signer name of the ClusterTrustBundle.
const Signer = "kubernetes.io/kube-apiserver-serving"

type reconciler struct {
	client client.Client
	wanted *certificatesv1.ClusterTrustBundle
	there  *controller.Informer[*certificatesv1.ClusterTrustBundle]
}

// New registers the ClusterTrustBundle publisher with m. The authority argument holds the PEM-encoded CA certificates.
func New(m *controller.Manager, authority []byte) error {
	if block, _ := pem.Decode(authority); m == nil || block == nil {
		return errors.New("trustbundle: want a manager, and an authority in PEM")
	}
	sum := sha256.Sum256(authority)
	r := &reconciler{client: m.Client(), there: controller.InformerFor(m, kind.ClusterTrustBundle), wanted: &certificatesv1.ClusterTrustBundle{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s:%x", strings.ReplaceAll(Signer, "/", ":"), sum[:12])},
		Spec:       certificatesv1.ClusterTrustBundleSpec{SignerName: Signer, TrustBundle: string(authority)},
	}}
	c, err := controller.New(m, "trustbundle", r, controller.Config{}, controller.For(kind.ClusterTrustBundle, controller.Where(func(old, now *certificatesv1.ClusterTrustBundle) bool {
		return old != nil && old.Spec.SignerName == Signer || now != nil && now.Spec.SignerName == Signer
	})))
	if err == nil {
		c.Enqueue(controller.KeyOf(r.wanted)) // it may not be there
	}
	return err
}

// Reconcile implements controller.Reconciler for a bundle of the signer.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	bundles := client.For(r.client, kind.ClusterTrustBundle)
	now, ok := r.there.Get("", key.Name)
	switch {
	case key.Name != r.wanted.Name && ok:
		return controller.Result{}, client.IgnoreNotFound(bundles.Delete(ctx, "", now.Name, client.IfUID(now.UID)))
	case key.Name != r.wanted.Name:
		return controller.Result{}, nil
	case !ok:
		_, err := bundles.Create(ctx, r.wanted)
		if apierrors.IsAlreadyExists(err) {
			err = nil
		}
		return controller.Result{}, err
	case now.Spec == r.wanted.Spec:
		return controller.Result{}, nil
	}
	_, err := bundles.Mutate(ctx, "", key.Name, func(b *certificatesv1.ClusterTrustBundle) error {
		b.Spec = r.wanted.Spec
		return nil
	})
	return controller.Result{}, client.IgnoreNotFound(err)
}
