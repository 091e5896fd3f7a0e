package envtestsuite

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

func attach(t *testing.T, suite *managertest.Suite, env *envtest.Environment) client.Client {
	t.Helper()
	require.NoError(t, suite.Attach(env))
	cfg, err := env.Start()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, env.Stop()) })
	c, err := client.New(cfg, client.Options{Scheme: scheme})
	require.NoError(t, err)
	return c
}

func TestControllersAreAnOption(t *testing.T) {
	for _, controllers := range []bool{false, true} {
		suite, began := managertest.Suite{Controllers: controllers}, time.Now()
		suite.Run(t, func(t *testing.T) {
			require.False(t, time.Now().Before(began.Round(0)), "the clock starts at the real time")
			c, ctx := attach(t, &suite, &envtest.Environment{}), t.Context()
			pod := &corev1.Pod{ObjectMeta: named("a"), Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "a", Image: "a"}}}}
			node, secret := &corev1.Node{ObjectMeta: named("a")}, &corev1.Secret{ObjectMeta: named("a")}
			owner := &corev1.ConfigMap{ObjectMeta: named("a")}
			require.NoError(t, c.Create(ctx, pod))
			require.NoError(t, c.Create(ctx, node))
			require.NoError(t, c.Create(ctx, owner))
			require.NoError(t, controllerutil.SetOwnerReference(owner, secret, scheme))
			require.NoError(t, c.Create(ctx, secret))
			require.NoError(t, c.Delete(ctx, owner))
			time.Sleep(time.Minute)

			require.NoError(t, c.Get(ctx, client.ObjectKeyFromObject(pod), pod))
			require.Equal(t, controllers, pod.Status.Phase == corev1.PodRunning)
			require.Equal(t, controllers, apierrors.IsNotFound(c.Get(ctx, client.ObjectKeyFromObject(secret), secret)))
			require.Equal(t, controllers, len(node.Spec.Taints) == 0)
		})
	}
}

func TestWritesTakeTime(t *testing.T) {
	for want, suite := range map[time.Duration]*managertest.Suite{3 * time.Millisecond: {}, 0: {NoWriteDelay: true}} {
		suite.Run(t, func(t *testing.T) {
			c, began := attach(t, suite, &envtest.Environment{}), time.Now()
			require.NoError(t, c.Create(t.Context(), &corev1.Secret{ObjectMeta: named("a")}))
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestServerOutsideTheSuite(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	server.Config.SetKeepAlivesEnabled(false)
	defer server.Close()
	new(managertest.Suite).Run(t, func(t *testing.T) {
		requireNotFound(t, new(http.Client), server.URL)
		time.Sleep(time.Hour)
	})
}

func TestServerInMemory(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		attach(t, &suite, &envtest.Environment{})
		called := make(chan struct{}, 1)
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Minute)
			called <- struct{}{}
			http.NotFound(w, r)
		}))
		c := server.Client()
		requireNotFound(t, c, server.URL)
		<-called
		time.Sleep(time.Hour)
	})
}

func requireNotFound(t *testing.T, c *http.Client, url string) {
	response, err := c.Get(url)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusNotFound, response.StatusCode)
}

func TestEventsOfOneInstant(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		env := &envtest.Environment{}
		c := attach(t, &suite, env)
		manager, err := ctrl.NewManager(env.Config, ctrl.Options{Metrics: metricsserver.Options{BindAddress: "0"}})
		require.NoError(t, err)
		suite.ControlPlane().Run(manager.Start)
		secret := &corev1.Secret{ObjectMeta: named("a")}
		require.NoError(t, c.Create(t.Context(), secret))
		for _, reason := range []string{"A", "B", "C"} {
			manager.GetEventRecorder("test").Eventf(secret, nil, corev1.EventTypeNormal, reason, "Test", "new")
			//nolint:staticcheck,nolintlint // suites use both; with a warm cache, the linter misses the deprecation
			manager.GetEventRecorderFor("test").Event(secret, corev1.EventTypeNormal, reason, "old")
		}
		time.Sleep(time.Second)

		var events corev1.EventList
		require.NoError(t, c.List(t.Context(), &events, client.InNamespace("default")))
		require.Len(t, events.Items, 6)
	})
}

// kube-apiserver cannot apply a mutating policy to a built-in kind in another version than the request's.
func TestPolicyForAnotherVersion(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		c := attach(t, &suite, &envtest.Environment{})
		suite.ControlPlane().Apply(`
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: a}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [autoscaling], apiVersions: [v2], operations: [CREATE], resources: [horizontalpodautoscalers]}]
  mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "replace", path: "/spec/maxReplicas", value: 2}]'}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: a}
spec: {policyName: a}
`)
		time.Sleep(2 * time.Second)

		scaler := &autoscalingv1.HorizontalPodAutoscaler{ObjectMeta: named("a"), Spec: autoscalingv1.HorizontalPodAutoscalerSpec{
			MaxReplicas: 3, ScaleTargetRef: autoscalingv1.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: "a"},
		}}
		require.ErrorContains(t, c.Create(t.Context(), scaler), "unknown conversion")
	})
}

func TestAttachAgain(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		for _, env := range slices.Repeat([]*envtest.Environment{{}}, 2) {
			t.Run("", func(t *testing.T) {
				require.NoError(t, attach(t, &suite, env).Create(t.Context(), &corev1.Secret{ObjectMeta: named("a")}))
			})
		}
	})
}

func TestAttachSeveralAgain(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		hub, member := &envtest.Environment{}, &envtest.Environment{}
		for range 2 {
			require.NoError(t, suite.Attach(hub))
			require.NoError(t, suite.Attach(member))
			for _, env := range []*envtest.Environment{hub, member} {
				_, err := env.Start()
				require.NoError(t, err)
				require.NoError(t, env.Stop())
			}
		}
	})
}

func TestAttachRejects(t *testing.T) {
	suite := managertest.Suite{RBAC: []string{"testdata/missing.yaml"}}
	require.ErrorContains(t, suite.Attach(&envtest.Environment{}), "outside Suite.Run")
	suite.Run(t, func(t *testing.T) {
		for _, wrong := range []any{nil, (*envtest.Environment)(nil), envtest.Environment{}, new(1)} {
			require.ErrorContains(t, suite.Attach(wrong), "want a *envtest.Environment")
		}
		require.ErrorContains(t, suite.Attach(&envtest.Environment{UseExistingCluster: new(true)}), "asks for another cluster")
		flagged := &envtest.Environment{}
		flagged.ControlPlane.GetAPIServer().Configure().Set("feature-gates", "A=true")
		require.ErrorContains(t, suite.Attach(flagged), "has flags")
		require.ErrorContains(t, suite.Attach(&envtest.Environment{}), "missing.yaml")
	})
}
