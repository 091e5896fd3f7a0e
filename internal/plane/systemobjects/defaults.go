package systemobjects

import (
	"context"
	"encoding/json"
	"errors"
	"maps"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
)

func (r *Reconciler) ensureNamespaces(ctx context.Context) error {
	var errs []error
	names := []string{corev1.NamespaceDefault, metav1.NamespaceSystem, metav1.NamespacePublic}
	if r.serves(kind.Node.Kind()) {
		names = append(names, corev1.NamespaceNodeLease)
	}
	for _, name := range names {
		errs = append(errs, create(ctx, r.client, kind.Namespace.Kind(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}))
	}
	return errors.Join(errs...)
}

func (r *Reconciler) ensurePriorityClasses(ctx context.Context) error {
	var errs []error
	for _, class := range builtin.SystemPriorityClasses() {
		errs = append(errs, create(ctx, r.client, kind.PriorityClass.Kind(), class))
	}
	return errors.Join(errs...)
}

// ensureStorageClass gives a cluster without a StorageClass a default one for directories on its nodes, named as in kind.
func (r *Reconciler) ensureStorageClass(ctx context.Context) error {
	page, err := client.For(r.client, kind.StorageClass).List(ctx, client.Limit(1))
	if err != nil || len(page.Items) > 0 {
		return err
	}
	return create(ctx, r.client, kind.StorageClass.Kind(), &storagev1.StorageClass{
		ObjectMeta:           metav1.ObjectMeta{Name: "standard", Annotations: map[string]string{persistent.DefaultStorageClass: "true"}},
		Provisioner:          persistent.LocalVolumes,
		VolumeBindingMode:    new(storagev1.VolumeBindingWaitForFirstConsumer),
		AllowVolumeExpansion: new(true),
	})
}

// authenticationMap is the ConfigMap in kube-system from which aggregated API servers learn which clients to trust.
const authenticationMap = "extension-apiserver-authentication"

func (r *Reconciler) ensureAuthenticationMap(ctx context.Context) error {
	list := func(value string) string {
		data, _ := json.Marshal([]string{value}) // strings always encode
		return string(data)
	}
	api := r.cfg.API
	var immutable types.UID
	err := upsert(ctx, r.client, kind.ConfigMap, metav1.NamespaceSystem, authenticationMap, func(m *corev1.ConfigMap) error {
		if m.Immutable != nil && *m.Immutable {
			immutable = m.UID
		}
		if api.Authentication != nil {
			m.Data = maps.Clone(*api.Authentication)
			return nil
		}
		m.Data = map[string]string{
			"client-ca-file":                     string(api.CA()),
			"requestheader-client-ca-file":       string(api.FrontProxyCA()),
			"requestheader-allowed-names":        list(clusterpki.FrontProxyUser),
			"requestheader-username-headers":     list("X-Remote-User"),
			"requestheader-uid-headers":          list("X-Remote-Uid"),
			"requestheader-group-headers":        list("X-Remote-Group"),
			"requestheader-extra-headers-prefix": list("X-Remote-Extra-"),
		}
		return nil
	})
	if immutable != "" && apierrors.IsInvalid(err) { // only a new ConfigMap can have the right data; the retry creates it
		return errors.Join(err, client.For(r.client, kind.ConfigMap).Delete(ctx, metav1.NamespaceSystem, authenticationMap, client.IfUID(immutable)))
	}
	return err
}
