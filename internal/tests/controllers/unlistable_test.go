package controllers_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/garbage"
	"github.com/keelson-dev/keelson/controller/namespace"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/resourcequota"
	"github.com/keelson-dev/keelson/store"
)

var errUnreadable = apierrors.NewInternalError(errors.New("the conversion webhook is down"))

// withoutSecrets starts the controllers that watch every kind, while every request for Secrets fails.
func withoutSecrets(t *testing.T, cp *controllertest.ControlPlane) *controllertest.Injection {
	fault := cp.Faults.Inject(controllertest.Fault{Kind: kind.Secret.Kind(), Err: errUnreadable})
	require.NoError(t, errors.Join(
		garbage.New(cp.Manager, garbage.Config{Kinds: cp.Kinds}),
		resourcequota.New(cp.Manager, resourcequota.Config{Kinds: cp.Kinds}),
		replicaset.New(cp.Manager, replicaset.Config{}),
	))
	cp.Run(cp.Manager)
	select {
	case <-cp.Manager.Leading():
	case <-time.After(time.Minute):
		t.Fatal("the controllers did not start")
	}
	return fault
}

func createOwned[T kind.Instance](cp *controllertest.ControlPlane, t kind.Type[T], name string, owner kind.Instance, of *kind.Kind) T {
	obj := t.New()
	obj.SetName(name)
	if owner != nil {
		controller.SetOwner(owner, obj, of)
	}
	return controllertest.Create(cp, t, obj)
}

func TestUnlistableKindDoesNotBlockDeletion(t *testing.T) {
	for _, policy := range []metav1.DeletionPropagation{"Background", "Foreground", "Orphan"} {
		t.Run(string(policy), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t)
				owner := cp.Apply("{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: a}, spec: {" + appTemplate + "}}")[0]
				createOwned(cp, kind.Secret, "dependent", owner, kind.ReplicaSet.Kind())
				createOwned(cp, kind.ConfigMap, "kept", createOwned(cp, kind.Secret, "owner", nil, nil), kind.Secret.Kind())
				fault := withoutSecrets(t, cp)
				<-time.After(time.Minute)
				require.Len(t, podsOf(cp), 1)

				controllertest.Delete(cp, kind.ReplicaSet, "default", "a", client.Propagation(policy))
				<-time.After(10 * time.Second)
				require.False(t, controllertest.Exists(cp, kind.ReplicaSet, "default", "a"))
				require.Equal(t, policy == "Orphan", len(podsOf(cp)) == 1)
				require.True(t, controllertest.Exists(cp, kind.ConfigMap, "default", "kept"), "its owner is only unreadable")

				fault.Stop()
				<-time.After(5 * time.Minute)
				require.Equal(t, policy == "Orphan", controllertest.Exists(cp, kind.Secret, "default", "dependent"))
				if policy == "Orphan" {
					require.Empty(t, controllertest.Get(cp, kind.Secret, "default", "dependent").OwnerReferences)
				}
				require.Empty(t, controllertest.List(cp, kind.ConfigMap, "kube-system"), "no record is left")
				require.True(t, controllertest.Exists(cp, kind.ConfigMap, "default", "kept"))
			})
		})
	}
}

func TestCorruptOwnerKeepsItsDependents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, garbage.New(cp.Manager, garbage.Config{Kinds: cp.Kinds}))
		require.NoError(t, namespace.New(cp.Manager, namespace.Config{Kinds: cp.Kinds}))
		cp.Start()
		createOwned(cp, kind.ConfigMap, "dependent", createOwned(cp, kind.Secret, "owner", nil, nil), kind.Secret.Kind())
		cp.Idle()
		_, err := cp.Server.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Put: &store.PutRequest{Key: []byte("/registry/secrets/default/owner"), Value: []byte("{")}}}})
		require.NoError(t, err)
		createOwned(cp, kind.Namespace, "other", nil, nil)
		controllertest.Delete(cp, kind.Namespace, "", "other")
		<-time.After(5 * time.Minute)
		require.True(t, controllertest.Exists(cp, kind.ConfigMap, "default", "dependent"))
		require.False(t, controllertest.Exists(cp, kind.Namespace, "", "other"))

		controllertest.Delete(cp, kind.Secret, "default", "owner", client.IgnoreReadError())
		<-time.After(5 * time.Minute)
		require.False(t, controllertest.Exists(cp, kind.ConfigMap, "default", "dependent"))
	})
}

func TestUnlistableKindDoesNotBlockQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		createOwned(cp, kind.Secret, "a", nil, nil)
		createOwned(cp, kind.ConfigMap, "a", nil, nil)
		cp.Apply("{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {secrets: '5', configmaps: '5'}}}")
		used := func() map[corev1.ResourceName]string {
			<-time.After(6 * time.Minute)
			out := map[corev1.ResourceName]string{}
			for name, n := range controllertest.Get(cp, kind.ResourceQuota, "default", "q").Status.Used {
				out[name] = fmt.Sprint(n.Value())
			}
			return out
		}
		fault := withoutSecrets(t, cp)
		require.Equal(t, map[corev1.ResourceName]string{"configmaps": "1"}, used())
		fault.Stop()
		require.Equal(t, map[corev1.ResourceName]string{"configmaps": "1", "secrets": "1"}, used())
		cp.Faults.Inject(controllertest.Fault{Kind: kind.Secret.Kind(), Err: errUnreadable})
		controllertest.Delete(cp, kind.ConfigMap, "default", "a")
		require.Equal(t, map[corev1.ResourceName]string{"configmaps": "0", "secrets": "1"}, used())
	})
}

func widgetCRD(storage, conversion string) string {
	version := func(name string) string {
		return fmt.Sprintf("{name: %s, served: true, storage: %t, schema: {openAPIV3Schema: {type: object}}}", name, name == storage)
	}
	return fmt.Sprintf("{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: widgets.example.com}, spec: {group: example.com, "+
		"scope: Namespaced, names: {plural: widgets, kind: Widget}, versions: [%s, %s], conversion: %s}}", version("v1"), version("v2"), conversion)
}

func TestDeadConversionWebhook(t *testing.T) {
	webhook := httptest.NewServer(http.NotFoundHandler()) // plain HTTP, so every TLS handshake fails
	defer webhook.Close()
	dead := fmt.Sprintf("{strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {url: 'https://%s'}}}", webhook.Listener.Addr())
	for _, running := range []bool{true, false} {
		t.Run(fmt.Sprint("breaks while running: ", running), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t)
				require.NoError(t, errors.Join(
					garbage.New(cp.Manager, garbage.Config{Kinds: cp.Kinds, Now: cp.Server.Kinds, Definitions: crd.Type().Kind()}),
					namespace.New(cp.Manager, namespace.Config{Kinds: cp.Kinds, Now: cp.Server.Kinds}),
				))
				if running {
					cp.Start()
				}
				cp.Apply(widgetCRD("v1", "{strategy: None}"))
				createOwned(cp, kind.Namespace, "other", nil, nil)
				createOwned(cp, kind.Secret, "a", createOwned(cp, kind.ConfigMap, "foreground", nil, nil), kind.ConfigMap.Kind())
				owner := createOwned(cp, kind.ConfigMap, "orphan", nil, nil)
				widget := cp.Apply(fmt.Sprintf("{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, "+
					"ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: orphan, uid: %q}]}}", owner.UID))[0]
				widgets := kind.Must(kind.Dynamic(kind.Kind{Group: "example.com", Version: "v1", Name: "Widget", Namespaced: true}))
				createOwned(cp, kind.Secret, "kept", widget, widgets.Kind())
				<-time.After(time.Minute)
				cp.Apply(widgetCRD("v2", dead))
				if !running {
					cp.Start()
				}
				<-time.After(time.Minute)
				_, err := client.For(cp.Client, widgets).List(t.Context())
				require.ErrorContains(t, err, "webhook")

				controllertest.Delete(cp, kind.ConfigMap, "default", "foreground", client.Propagation("Foreground"))
				controllertest.Delete(cp, kind.ConfigMap, "default", "orphan", client.Propagation("Orphan"))
				controllertest.Delete(cp, kind.Namespace, "", "other")
				<-time.After(30 * time.Second)
				require.Empty(t, controllertest.List(cp, kind.ConfigMap, "default"))
				require.False(t, controllertest.Exists(cp, kind.Secret, "default", "a"))
				require.False(t, controllertest.Exists(cp, kind.Namespace, "", "other"))

				_, err = client.For(cp.Client, crd.Type()).Patch(t.Context(), "", "widgets.example.com", types.MergePatchType,
					[]byte(`{"spec": {"conversion": {"strategy": "None", "webhook": null}}}`))
				require.NoError(t, err)
				<-time.After(5 * time.Minute)
				require.Empty(t, controllertest.Get(cp, widgets, "default", "w").GetOwnerReferences())
				require.True(t, controllertest.Exists(cp, kind.Secret, "default", "kept"))
			})
		})
	}
}
