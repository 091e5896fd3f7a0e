package releases_test

import (
	"context"
	"flag"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
	"github.com/keelson-dev/keelson/store"
)

var kubeconfig = flag.String("kubeconfig", "", "of a disposable kube-apiserver without controllers, for TestKubeAPIServer")

// run runs a loop until the test ends. The channel gets its result.
func run(t *testing.T, loop func(context.Context) error) <-chan error {
	result, stopped := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(stopped)
		result <- loop(t.Context())
	}()
	t.Cleanup(func() { <-stopped })
	return result
}

// serve starts a server with the built-in kinds, except all versions of one.
func serve(t *testing.T, lacking *kind.Kind, change ...func(*apiserver.Config)) *apiserver.Server {
	st, err := store.Open(context.WithoutCancel(t.Context()), store.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	cfg := apiserver.Config{Kinds: slices.DeleteFunc(builtin.Kinds(), func(k *kind.Kind) bool { return k.Stored().Is(lacking) })}
	for _, f := range change {
		f(&cfg)
	}
	s, err := apiserver.New(st, cfg)
	require.NoError(t, err)
	run(t, s.Run)
	require.NoError(t, s.Ready(t.Context()))
	return s
}

func newPod(name string) *corev1.Pod {
	pod := kind.Pod.New()
	pod.Namespace, pod.Name, pod.Spec.Containers = "default", name, []corev1.Container{{Name: "main", Image: "image"}}
	return pod
}

// requireSchedules checks that a running scheduler binds a pod.
func requireSchedules(ctx context.Context, t *testing.T, c client.Client) {
	node := kind.Node.New()
	node.Name, node.Status.Allocatable = "node", corev1.ResourceList{corev1.ResourcePods: resource.MustParse("10")}
	_, err := client.For(c, kind.Node).Create(ctx, node)
	require.NoError(t, err)
	pod := newPod("pod")
	pod.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}} // kube-apiserver taints a new node.
	_, err = client.For(c, kind.Pod).Create(ctx, pod)
	require.NoError(t, err)
	pods := controller.NewInformer(c, kind.Pod, controller.InformerConfig{})
	run(t, pods.Run)
	pod, err = pods.WaitFor(ctx, "default", "pod", func(p *corev1.Pod, exists bool) bool { return exists && p.Spec.NodeName == "node" })
	require.NoError(t, err, "%+v", pod)
}

func TestSchedulerWithoutEachAPI(t *testing.T) {
	var logged []string
	for _, k := range builtin.Kinds() {
		if k.Hub != nil {
			continue
		}
		t.Run(k.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				c := serve(t, k).Client(authn.System("test"))
				core, logs := observer.New(zap.WarnLevel)
				s, err := scheduler.New(c, plugins.Default(), scheduler.Config{Logger: zap.New(core)})
				require.NoError(t, err)
				result := run(t, s.Run)
				if k.Is(kind.Pod.Kind()) || k.Is(kind.Node.Kind()) {
					require.ErrorContains(t, s.Ready(ctx), "the server has no kind "+k.Name)
					require.ErrorContains(t, <-result, "the server has no kind "+k.Name)
					return
				}
				require.NoError(t, s.Ready(ctx))
				requireSchedules(ctx, t, c)
				require.NoError(t, s.Idle(ctx))
				time.Sleep(2 * time.Minute)
				require.Empty(t, result, "the scheduler keeps running")
				for _, line := range logs.FilterMessageSnippet("does not serve").All() {
					logged = append(logged, line.ContextMap()["kind"].(string))
				}
			})
		})
	}
	require.Subset(t, logged, []string{"DeviceTaintRule", "ResourceClaim", "PersistentVolumeClaim", "CSINode", "PodDisruptionBudget"})
	require.Len(t, slices.Compact(slices.Clone(logged)), len(logged), "one line for each API")
}

// upgraded is a client whose server starts to serve a kind.
type upgraded struct {
	client.Client
	before client.Client
	at     time.Time
}

func (u upgraded) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if time.Now().Before(u.at) {
		return u.before.Do(ctx, req)
	}
	return u.Client.Do(ctx, req)
}

func (u upgraded) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	if time.Now().Before(u.at) {
		return u.before.Watch(ctx, req)
	}
	return u.Client.Watch(ctx, req)
}

func watchPods(m *controller.Manager) error {
	controller.InformerFor(m, kind.Pod)
	return nil
}

func TestManagerWithoutAnAPI(t *testing.T) {
	independent := func(m *controller.Manager) error { return m.Independently(func() error { return watchPods(m) }) }
	for name, c := range map[string]struct {
		cfg     controller.ManagerConfig
		add     func(*controller.Manager) error
		upgrade time.Duration
		leads   bool // before the upgrade
		fails   bool
	}{
		"required":         {add: watchPods, upgrade: time.Hour, fails: true},
		"briefly missing":  {add: watchPods, upgrade: 3 * time.Second},
		"CacheSyncTimeout": {add: watchPods, upgrade: time.Hour, cfg: controller.ManagerConfig{CacheSyncTimeout: 2 * time.Hour}},
		"Independently":    {add: independent, upgrade: time.Hour},
		"EmptyIfUnserved":  {add: watchPods, upgrade: time.Hour, cfg: controller.ManagerConfig{EmptyIfUnserved: true}, leads: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				user := authn.System("test")
				server := upgraded{serve(t, nil).Client(user), serve(t, kind.Pod.Kind()).Client(user), time.Now().Add(c.upgrade)}
				_, err := client.For(server.Client, kind.Pod).Create(t.Context(), newPod("pod"))
				require.NoError(t, err)
				m, err := controller.NewManager(server, c.cfg)
				require.NoError(t, err)
				require.NoError(t, c.add(m))
				result := run(t, m.Run)
				select {
				case err := <-result:
					require.True(t, c.fails, err)
					require.ErrorContains(t, err, "the server does not serve Pod of v1")
					return
				case <-m.Leading():
				}
				require.False(t, c.fails)
				require.Equal(t, c.leads, time.Now().Before(server.at))
				time.Sleep(c.upgrade + time.Minute)
				require.Len(t, controller.InformerFor(m, kind.Pod).List(), 1)
			})
		})
	}
}

// TestKubeAPIServer is run by .ci/kubernetes-servers.
func TestKubeAPIServer(t *testing.T) {
	if *kubeconfig == "" {
		t.Skip("needs -kubeconfig")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := https.FromKubeconfig(*kubeconfig)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	logger := zaptest.NewLogger(t, zaptest.Level(zap.InfoLevel))

	election := &controller.LeaderElection{Name: "test", Namespace: "kube-system", Identity: "test"}
	m, err := controller.NewManager(c, controller.ManagerConfig{Logger: logger, LeaderElection: election})
	require.NoError(t, err)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		account := kind.ServiceAccount.New() // Pods need it.
		account.Namespace, account.Name = key.Name, "default"
		_, err := client.For(c, kind.ServiceAccount).Apply(ctx, account, client.ManagedBy("test"))
		return controller.Result{}, err
	}
	_, err = controller.New(m, "accounts", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(kind.Namespace))
	require.NoError(t, err)
	accounts := controller.InformerFor(m, kind.ServiceAccount)
	run(t, m.Run)
	_, err = accounts.WaitFor(ctx, "default", "default", func(_ *corev1.ServiceAccount, exists bool) bool { return exists })
	require.NoError(t, err)

	s, err := scheduler.New(c, plugins.Default(), scheduler.Config{Logger: logger})
	require.NoError(t, err)
	run(t, s.Run)
	require.NoError(t, s.Ready(ctx))
	requireSchedules(ctx, t, c)
}
