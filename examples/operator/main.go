// Operator reconciles Buckets on the cluster that $KUBECONFIG names. Each Bucket gets a local directory, which stands
// in for an external resource, and a ConfigMap with the directory's path.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

type BucketSpec struct {
	SecretName string `json:"secretName" minLength:"1"`
}

type BucketStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty" printColumn:"Ready"`
}

type Bucket = kind.Object[BucketSpec, BucketStatus]

var buckets = kind.Must(crd.Portable(kind.Must(kind.Define[BucketSpec, BucketStatus]("storage.example.com/v1", "Bucket"))))

const finalizer = "storage.example.com/directory"

type reconciler struct {
	secrets *controller.Informer[*corev1.Secret]
	root    string
}

func (r reconciler) provision(ctx context.Context, c client.Client, b *Bucket) (controller.Result, error) {
	if _, ok := r.secrets.Get(b.Namespace, b.Spec.SecretName); !ok {
		setReady(b, metav1.ConditionFalse, "SecretNotFound")
		return controller.Result{}, nil
	}
	dir := filepath.Join(r.root, string(b.UID))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return controller.Result{}, err
	}

	// Server-side apply, with an owner reference.
	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name, cm.Data = b.Namespace, b.Name, map[string]string{"path": dir}
	if err := controller.Own(b, cm, buckets.Kind()); err != nil {
		return controller.Result{}, err
	}
	if _, err := client.For(c, kind.ConfigMap).Apply(ctx, cm, client.ManagedBy("buckets"), client.Force()); err != nil {
		return controller.Result{}, err
	}
	setReady(b, metav1.ConditionTrue, "Provisioned")
	return controller.Result{}, nil
}

func (r reconciler) remove(_ context.Context, _ client.Client, b *Bucket) error {
	return os.RemoveAll(filepath.Join(r.root, string(b.UID)))
}

func setReady(b *Bucket, status metav1.ConditionStatus, reason string) {
	controller.SetCondition(&b.Status.Conditions, b, metav1.Condition{Type: "Ready", Status: status, Reason: reason})
}

func addBuckets(m *controller.Manager, root string) error {
	// Index: find the Buckets that refer to a Secret, and reconcile them when it changes.
	cache := controller.InformerFor(m, buckets)
	err := cache.AddIndex("secret", func(b *Bucket) []string { return []string{b.Namespace + "/" + b.Spec.SecretName} })
	if err != nil {
		return err
	}
	bucketsOf := func(s *corev1.Secret) (keys []controller.Key) {
		for _, b := range cache.ByIndex("secret", s.Namespace+"/"+s.Name) {
			keys = append(keys, controller.KeyOf(b))
		}
		return keys
	}
	r := reconciler{controller.InformerFor(m, kind.Secret), root}
	d := controller.Define(buckets, r.provision, controller.Owns(kind.ConfigMap, buckets), controller.Watches(kind.Secret, bucketsOf))
	d.Config = controller.Config{Workers: 4, Resync: time.Hour}
	d.Finalizer, d.Cleanup = finalizer, r.remove
	return d.Register(m)
}

func run(ctx context.Context, kubeconfig, root string) (err error) {
	c, err := https.FromKubeconfig(kubeconfig)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	m, err := controller.NewManager(c, controller.ManagerConfig{
		Logger:           zap.Must(zap.NewProduction()),
		CacheSyncTimeout: time.Minute,
		LeaderElection:   &controller.LeaderElection{Name: "buckets", Namespace: "default"},
	})
	if err != nil {
		return err
	}
	if err := addBuckets(m, root); err != nil {
		return err
	}
	return m.Run(ctx)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Getenv("KUBECONFIG"), "buckets"); err != nil {
		log.Fatal(err)
	}
}
