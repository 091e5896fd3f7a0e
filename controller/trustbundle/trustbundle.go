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
	client    client.Client
	authority func() []byte
	there     *controller.Informer[*certificatesv1.ClusterTrustBundle]
}

// New registers the ClusterTrustBundle publisher with m. The authority argument holds the PEM-encoded CA certificates.
func New(m *controller.Manager, authority []byte) error {
	return add(m, func() []byte { return authority }, nil)
}

// Follow is like New, for CAs that are renewed or rotated. changed returns a channel that is closed when they next change.
func Follow(m *controller.Manager, authority func() []byte, changed func() <-chan struct{}) error {
	if authority == nil || changed == nil {
		return errors.New("trustbundle: want a function that returns the CA, and one that reports its changes")
	}
	return add(m, authority, changed)
}

func add(m *controller.Manager, authority func() []byte, changed func() <-chan struct{}) error {
	if block, _ := pem.Decode(authority()); m == nil || block == nil {
		return errors.New("trustbundle: want a manager, and a CA certificate in PEM")
	}
	r := &reconciler{client: m.Client(), authority: authority, there: controller.InformerFor(m, kind.ClusterTrustBundle)}
	c, err := controller.New(m, "trustbundle", r, controller.Config{}, controller.For(kind.ClusterTrustBundle, controller.Where(func(old, now *certificatesv1.ClusterTrustBundle) bool {
		return (old != nil && old.Spec.SignerName == Signer) || (now != nil && now.Spec.SignerName == Signer)
	})))
	if err != nil {
		return err
	}
	c.Enqueue(controller.KeyOf(r.wanted())) // it may not exist
	if changed != nil {
		m.Add(controller.RunnableFunc(func(ctx context.Context) error { return r.follow(ctx, c, changed) }))
	}
	return nil
}

// follow reconciles the new bundle and the former ones whenever the CAs have changed.
func (r *reconciler) follow(ctx context.Context, c *controller.Controller, changed func() <-chan struct{}) error {
	for {
		next := changed()
		c.Enqueue(controller.KeyOf(r.wanted()))
		for _, bundle := range r.there.List() {
			if bundle.Spec.SignerName == Signer {
				c.Enqueue(controller.KeyOf(bundle))
			}
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil
		}
	}
}

func (r *reconciler) wanted() *certificatesv1.ClusterTrustBundle {
	authority := r.authority()
	sum := sha256.Sum256(authority)
	return &certificatesv1.ClusterTrustBundle{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s:%x", strings.ReplaceAll(Signer, "/", ":"), sum[:12])},
		Spec:       certificatesv1.ClusterTrustBundleSpec{SignerName: Signer, TrustBundle: string(authority)},
	}
}

// Reconcile implements controller.Reconciler for a bundle of the signer. It deletes an old one only once the new one exists.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	wanted := r.wanted()
	if err := r.publish(ctx, wanted); err != nil {
		return controller.Result{}, err
	}
	if key.Name == wanted.Name {
		return controller.Result{}, nil
	}
	if old, ok := r.there.Get("", key.Name); ok {
		return controller.Result{}, client.IgnoreNotFound(client.For(r.client, kind.ClusterTrustBundle).Delete(ctx, "", old.Name, client.IfUID(old.UID)))
	}
	return controller.Result{}, nil
}

func (r *reconciler) publish(ctx context.Context, wanted *certificatesv1.ClusterTrustBundle) error {
	bundles := client.For(r.client, kind.ClusterTrustBundle)
	switch now, ok := r.there.Get("", wanted.Name); {
	case !ok:
		if _, err := bundles.Create(ctx, wanted); !apierrors.IsAlreadyExists(err) {
			return err
		}
	case now.Spec != wanted.Spec:
		_, err := bundles.Mutate(ctx, "", wanted.Name, func(b *certificatesv1.ClusterTrustBundle) error {
			b.Spec = wanted.Spec
			return nil
		})
		return client.IgnoreNotFound(err)
	}
	return nil
}
