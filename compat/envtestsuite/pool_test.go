package envtestsuite

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/conversion"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
	conversionwebhook "sigs.k8s.io/controller-runtime/pkg/webhook/conversion"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// pool is the stored version of the kind Pool.
type pool struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Replicas          int `json:"replicas,omitempty"`
}

func (p *pool) Hub() {}

func (p *pool) DeepCopyObject() runtime.Object {
	return &pool{TypeMeta: p.TypeMeta, ObjectMeta: *p.DeepCopy(), Replicas: p.Replicas}
}

type oldPool struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Size              int `json:"size,omitempty"`
}

func (p *oldPool) DeepCopyObject() runtime.Object {
	return &oldPool{TypeMeta: p.TypeMeta, ObjectMeta: *p.DeepCopy(), Size: p.Size}
}

func (p *oldPool) ConvertTo(hub conversion.Hub) error {
	if p.Size < 0 {
		return errors.New("the size is negative")
	}
	hub.(*pool).ObjectMeta, hub.(*pool).Replicas = p.ObjectMeta, p.Size
	return nil
}

func (p *oldPool) ConvertFrom(hub conversion.Hub) error {
	p.ObjectMeta, p.Size = hub.(*pool).ObjectMeta, hub.(*pool).Replicas
	return nil
}

// plainPool is a version without conversion methods.
type plainPool struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
}

func (p *plainPool) DeepCopyObject() runtime.Object {
	return &plainPool{TypeMeta: p.TypeMeta, ObjectMeta: *p.DeepCopy()}
}

func newScheme(versions map[string]runtime.Object) *runtime.Scheme {
	s := runtime.NewScheme()
	utilruntime.Must(clientgoscheme.AddToScheme(s))
	for name, obj := range versions {
		version := schema.GroupVersion{Group: "example.com", Version: name}
		s.AddKnownTypeWithName(version.WithKind("Pool"), obj)
		metav1.AddToGroupVersion(s, version)
	}
	return s
}

var scheme = newScheme(map[string]runtime.Object{"v1": &oldPool{}, "v2": &pool{}})

func named(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "default", Name: name} }

// setup adds the webhooks of Pools, and a controller that gives each ConfigMap in the default namespace a Secret for an hour.
func setup(_ context.Context, m ctrl.Manager) error {
	m.GetWebhookServer().Register("/validate-pools", &admission.Webhook{
		Handler: admission.HandlerFunc(func(_ context.Context, r admission.Request) admission.Response {
			return admission.ValidationResponse(r.Name != "reserved", "the name is reserved")
		}),
	})
	c := m.GetClient()
	keepSecret := func(ctx context.Context, owner *corev1.ConfigMap) (ctrl.Result, error) {
		secret := &corev1.Secret{ObjectMeta: named(owner.Name)}
		left := time.Until(owner.CreationTimestamp.Add(time.Hour))
		if owner.Namespace != "default" || owner.Name == "kube-root-ca.crt" {
			return ctrl.Result{}, nil
		} else if left <= 0 {
			return ctrl.Result{}, client.IgnoreNotFound(c.Delete(ctx, secret))
		}
		utilruntime.Must(ctrl.SetControllerReference(owner, secret, scheme))
		return ctrl.Result{RequeueAfter: left}, client.IgnoreAlreadyExists(c.Create(ctx, secret))
	}
	return errors.Join(
		ctrl.NewWebhookManagedBy(m, &pool{}).Complete(),
		ctrl.NewControllerManagedBy(m).For(&corev1.ConfigMap{}).Complete(reconcile.AsReconciler(c, configMapFunc(keepSecret))),
	)
}

type configMapFunc func(context.Context, *corev1.ConfigMap) (ctrl.Result, error)

func (f configMapFunc) Reconcile(ctx context.Context, c *corev1.ConfigMap) (ctrl.Result, error) {
	return f(ctx, c)
}

// logged records the log of a test.
type logged struct {
	testing.TB
	lines []any
}

func (l *logged) Log(args ...any) { l.lines = append(l.lines, args...) }

func TestNewConverts(t *testing.T) {
	allow := func(context.Context, admission.Request) admission.Response { return admission.Allowed("") }
	for name, tt := range map[string]struct {
		served   *runtime.Scheme
		catchAll http.Handler
		reason   string
	}{
		"convertible":  {served: scheme},
		"no webhook":   {reason: "no webhook is registered at /convert"},
		"unknown kind": {served: newScheme(nil), reason: "is registered for version"},
		"no methods":   {served: newScheme(map[string]runtime.Object{"v1": &plainPool{}, "v2": &pool{}}), reason: "is not convertible"},

		"admission at /":  {catchAll: &admission.Webhook{Handler: admission.HandlerFunc(allow)}, reason: "no webhook is registered"},
		"conversion at /": {catchAll: conversionwebhook.NewWebhookHandler(scheme, conversionwebhook.NewRegistry())},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := &logged{TB: t}
				cp := managertest.New(log, managertest.Config{Manifests: []string{"testdata/crds"}})
				if tt.served != nil {
					cp.Webhooks.Handle("/convert", conversionwebhook.NewWebhookHandler(tt.served, conversionwebhook.NewRegistry()))
				}
				if tt.catchAll != nil {
					cp.Webhooks.Handle("/", tt.catchAll)
				}
				c, err := client.New(cp.Test, client.Options{Scheme: scheme})
				require.NoError(t, err)

				got := &pool{ObjectMeta: named("a")}
				require.NoError(t, c.Create(t.Context(), &oldPool{ObjectMeta: named("a"), Size: 3}))
				require.NoError(t, c.Get(t.Context(), client.ObjectKeyFromObject(got), got))
				if tt.reason != "" {
					require.Len(t, log.lines, 1)
					require.Regexp(t, "Pool.example.com is not converted.*"+tt.reason, log.lines[0])
					return
				}
				require.Equal(t, 3, got.Replicas)
				require.Empty(t, log.lines)
				require.ErrorContains(t, c.Create(t.Context(), &oldPool{ObjectMeta: named("b"), Size: -1}), "the size is negative")
			})
		})
	}
}
