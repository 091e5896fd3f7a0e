package apiserver_test

import (
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func withQuotaKinds(cfg *apiserver.Config) {
	cfg.Kinds = append(cfg.Kinds, kind.Lease.Kind(), kind.Endpoints.Kind(), kind.CertificateSigningRequest.Kind())
}

func sizedConfigMap(name string, bytes int) *corev1.ConfigMap {
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
		Data:       map[string]string{"data": strings.Repeat("x", bytes)},
	}
}

func requireOverQuota(t *testing.T, err error) {
	t.Helper()
	var status apierrors.APIStatus
	require.ErrorAs(t, err, &status)
	require.EqualValues(t, http.StatusInsufficientStorage, status.Status().Code, "%v", err)
	require.ErrorContains(t, err, "delete objects")
}

func TestMachineKindsReportAtAFullQuota(t *testing.T) {
	type offer struct {
		Devices string `json:"devices,omitempty"`
	}
	hosts := kind.Must(kind.Define[offer, struct{}]("example.com/v1", "Host")).ClusterScoped()
	for _, machines := range [][]*kind.Kind{nil, {hosts.Kind()}} {
		s, _ := start(t, serving(hosts.Kind()), func(cfg *apiserver.Config) { cfg.MachineKinds = machines })
		report := func(user authn.User) error {
			_, err := client.For(s.Client(user), hosts).Mutate(t.Context(), "", "a", func(h *kind.Object[offer, struct{}]) error {
				h.Spec.Devices = strings.Repeat("x", 1000)
				return nil
			})
			return err
		}
		controller := authn.System("kube-controller-manager")
		_, err := client.For(s.Client(controller), hosts).Create(t.Context(), &kind.Object[offer, struct{}]{Name: "a"})
		require.NoError(t, err)
		s.SetStorageQuota(1)

		requireOverQuota(t, report(authn.User{Name: "tenant"}))
		if machines == nil {
			requireOverQuota(t, report(controller))
		} else {
			require.NoError(t, report(controller))
		}
	}
}

func TestMachineKindsMustBeServed(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer st.Close()

	for _, machine := range []*kind.Kind{nil, kind.Lease.Kind()} {
		_, err = apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{kind.ConfigMap.Kind()}, MachineKinds: []*kind.Kind{machine}})
		require.ErrorContains(t, err, "Config.MachineKinds[0]: must be among Config.Kinds")
	}
}

func TestStorageQuotaHasTiers(t *testing.T) {
	const quota = 4 << 20
	logged, logs := observer.New(zap.WarnLevel)
	s, _ := start(t, func(cfg *apiserver.Config) { cfg.Logger = zap.New(logged) })
	s.SetStorageQuota(quota)
	tenant := client.For(s.Client(authn.User{Name: "tenant"}), kind.ConfigMap)
	controller := client.For(s.Client(authn.System("kube-controller-manager")), kind.ConfigMap)
	admin := client.For(s.Client(authn.System("admin")), kind.ConfigMap)

	var writers sync.WaitGroup
	for i := range 400 {
		writers.Go(func() { _, _ = tenant.Create(t.Context(), sizedConfigMap(fmt.Sprint("c", i), 10_000)) })
	}
	writers.Wait()
	require.LessOrEqual(t, s.StorageUsed(), int64(quota), "concurrent writers must not overshoot")
	fill := func(limit int64, write func(i int) error) {
		t.Helper()
		var err error
		for i := 0; err == nil && i < 1000; i++ {
			err = write(i)
		}
		requireOverQuota(t, err)
		require.LessOrEqual(t, s.StorageUsed(), limit)
		require.Greater(t, s.StorageUsed(), limit-25_000)
	}
	fill(quota, func(i int) error {
		_, err := tenant.Create(t.Context(), sizedConfigMap(fmt.Sprint("t", i), 10_000))
		return err
	})
	require.Equal(t, 1, logs.FilterMessageSnippet("storage quota is nearly used up").Len())
	_, err := controller.Create(t.Context(), sizedConfigMap("for-a-tenant", 20_000))
	requireOverQuota(t, err)
	_, err = admin.Create(t.Context(), sizedConfigMap("grows", 0))
	require.NoError(t, err)
	_, err = tenant.Create(t.Context(), sizedConfigMap("grows", 20_000))
	require.True(t, apierrors.IsAlreadyExists(err), "%v", err)
	fill(quota+quota/16, func(i int) error {
		_, err := controller.Update(t.Context(), sizedConfigMap("grows", i*10_000))
		return err
	})
	fill(quota+quota/8, func(i int) error {
		_, err := admin.Create(t.Context(), sizedConfigMap(fmt.Sprint("a", i), 10_000))
		return err
	})

	all, err := tenant.List(t.Context())
	require.NoError(t, err)
	for _, c := range all.Items {
		require.NoError(t, tenant.Delete(t.Context(), "default", c.Name))
	}
	require.Zero(t, s.StorageUsed())
	_, err = tenant.Create(t.Context(), sizedConfigMap("at-once", 1_000_000))
	require.NoError(t, err)
}

func TestAnyOverage(t *testing.T) {
	ctx := t.Context()
	s, controller := start(t, withQuotaKinds)
	tenant := s.Client(authn.User{Name: "tenant"})
	node := s.Client(authn.User{Name: "system:node:n", Groups: []string{authn.GroupNodes}})
	agent := s.Client(authn.User{
		Name: "system:agent:machines:m", Groups: []string{"system:agents:machines", "system:agent-instance:1"},
	})
	meta := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "default", Name: name} }
	held := newPod("held")
	held.Finalizers, held.Spec.NodeName = []string{"example.com/a", "example.com/b"}, "n"
	for _, pod := range []*corev1.Pod{held, newPod("waits")} {
		_, err := client.For(tenant, pods).Create(ctx, pod)
		require.NoError(t, err)
	}
	lease, err := client.For(tenant, kind.Lease).Create(ctx, &coordinationv1.Lease{ObjectMeta: meta("operator")})
	require.NoError(t, err)
	endpoints, err := client.For(controller, kind.Endpoints).Create(ctx, &corev1.Endpoints{ObjectMeta: meta("e")})
	require.NoError(t, err)
	s.SetStorageQuota(1)
	setMessage := func(as client.Client, name string) error {
		pod, err := client.For(as, pods).Get(ctx, "default", name)
		require.NoError(t, err)
		pod = pod.DeepCopy()
		pod.Status.Message += "some more text"
		_, err = client.For(as, pods).UpdateStatus(ctx, pod)
		return err
	}

	// Elections and heartbeats work, but a tenant neither creates Leases nor stores data in them.
	lease = lease.DeepCopy()
	lease.Spec.HolderIdentity, lease.Spec.RenewTime = new("another replica"), new(metav1.NowMicro())
	lease, err = client.For(tenant, kind.Lease).Update(ctx, lease, client.ManagedBy("another"))
	require.NoError(t, err)
	lease = lease.DeepCopy()
	lease.Annotations = map[string]string{"a": strings.Repeat("x", 2000)}
	_, err = client.For(tenant, kind.Lease).Update(ctx, lease)
	requireOverQuota(t, err)
	_, err = client.For(tenant, kind.Lease).Create(ctx, &coordinationv1.Lease{ObjectMeta: meta("more")})
	requireOverQuota(t, err)
	for name, as := range map[string]client.Client{"controller": controller, "node": node, "agent": agent} {
		_, err = client.For(as, kind.Lease).Create(ctx, &coordinationv1.Lease{ObjectMeta: meta(name)})
		require.NoError(t, err, name)
	}

	// Nodes report, but tenants grow no status, neither themselves nor through controllers.
	require.NoError(t, setMessage(node, "held"))
	requireOverQuota(t, setMessage(tenant, "held"))
	requireOverQuota(t, setMessage(controller, "waits"))
	endpoints = endpoints.DeepCopy()
	endpoints.Subsets = []corev1.EndpointSubset{{Addresses: []corev1.EndpointAddress{{IP: "10.0.0.1"}}}}
	_, err = client.For(controller, kind.Endpoints).Update(ctx, endpoints)
	requireOverQuota(t, err)

	// A deletion runs to its end, but a terminating object is no place for more data.
	require.NoError(t, client.For(tenant, pods).Delete(ctx, "default", "held"))
	held, err = client.For(tenant, pods).Get(ctx, "default", "held")
	require.NoError(t, err)
	require.NotNil(t, held.DeletionTimestamp)
	held = held.DeepCopy()
	held.Finalizers, held.Annotations = held.Finalizers[:1], map[string]string{"a": strings.Repeat("x", 2000)}
	_, err = client.For(tenant, pods).Update(ctx, held)
	requireOverQuota(t, err)
	held.Annotations = nil
	held.Spec.ActiveDeadlineSeconds = new(int64(1)) // adds a field manager
	held, err = client.For(tenant, pods).Update(ctx, held, client.ManagedBy("operator"))
	require.NoError(t, err)
	held = held.DeepCopy()
	held.Finalizers = nil
	_, err = client.For(tenant, pods).Update(ctx, held)
	require.NoError(t, err)
	require.NoError(t, client.For(node, pods).Delete(ctx, "default", "held", client.GracePeriod(0)))
	_, err = client.For(tenant, pods).Get(ctx, "default", "held")
	require.True(t, apierrors.IsNotFound(err), "%v", err)
}

func TestTenantsDoNotSpendTheStoresReserve(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{QuotaBytes: 1 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	s, controller := startOn(t, st, withQuotaKinds)
	_, err = st.Txn(t.Context(), store.Txn{
		UseReserve: true, Then: []store.Op{{Put: &store.PutRequest{Key: []byte("/filler"), Value: make([]byte, 1<<20)}}},
	})
	require.NoError(t, err)
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "l"}}
	tenant := client.For(s.Client(authn.User{Name: "tenant"}), kind.Lease)
	_, err = tenant.Create(t.Context(), lease)
	require.ErrorContains(t, err, "quota exceeded")
	lease, err = client.For(controller, kind.Lease).Create(t.Context(), lease)
	require.NoError(t, err)
	lease = lease.DeepCopy()
	lease.Spec.HolderIdentity = new("tenant")
	_, err = tenant.Update(t.Context(), lease)
	require.NoError(t, err)
}

func TestStorageUsedIsTheSameOnEveryServer(t *testing.T) {
	ctx := t.Context()
	s, c := start(t)
	follower, reader := startOn(t, s.Store())
	wide := newPod("wide", "a", "b")
	wide.Spec.Containers = make([]corev1.Container, 1000)
	_, err := client.For(c, pods).Create(ctx, wide)
	require.NoError(t, err)
	require.Greater(t, s.StorageUsed(), int64(400_000), "the decoded size counts")
	for key, value := range map[string]string{"/app/kept": "1", "/app/gone": "2", "/registry/pods/default/corrupt": "3"} {
		_, err = s.Store().Put(ctx, store.PutRequest{Key: []byte(key), Value: []byte(strings.Repeat(value, 100_000))})
		require.NoError(t, err)
	}
	_, err = s.Store().Delete(ctx, store.DeleteRequest{Key: []byte("/app/gone")})
	require.NoError(t, err)
	before := s.StorageUsed()
	_, err = client.For(c, fleets).Create(ctx, newFleet("f", 1))
	require.NoError(t, err)
	_, err = client.For(reader, fleets).Get(ctx, "default", "f")
	require.NoError(t, err)
	restarted, _ := startOn(t, s.Store())
	require.Greater(t, s.StorageUsed(), max(600_000, before-200_000), "other keys and corrupt objects count")
	require.Equal(t, s.StorageUsed(), follower.StorageUsed())
	require.Equal(t, s.StorageUsed(), restarted.StorageUsed())
}

func TestReplacedObjectsAreBoundedByTheMemoryLimit(t *testing.T) {
	ctx := t.Context()
	before := debug.SetMemoryLimit(128 << 20) // leaves 4 MiB for histories, and as much for paginated lists
	s, c := start(t)
	debug.SetMemoryLimit(before)
	configMaps := client.For(c, kind.ConfigMap)
	rewrite := func(bytes int) (version string) {
		for i := range 6 {
			_ = configMaps.Delete(ctx, "default", fmt.Sprint("c", i))
			created, err := configMaps.Create(ctx, sizedConfigMap(fmt.Sprint("c", i), bytes))
			require.NoError(t, err)
			version = created.ResourceVersion
		}
		return version
	}
	watchFrom := func(k *kind.Kind, version string) error {
		req := &client.Request{Verb: client.Watch, Kind: k}
		req.List.ResourceVersion = version
		w, err := c.Watch(ctx, req)
		if err != nil {
			return err
		}
		defer w.Close()
		_, err = w.Next(ctx)
		return err
	}
	version := rewrite(500_000)
	_, err := client.For(c, fleets).Create(ctx, newFleet("quiet", 1))
	require.NoError(t, err)
	list := &client.Request{Verb: client.List, Kind: kind.ConfigMap.Kind()}
	list.List.Limit = 1
	page, err := c.Do(ctx, list)
	require.NoError(t, err)

	rewrite(500_001)
	revision, err := s.Store().Revision(ctx)
	require.NoError(t, err)
	require.NoError(t, s.Store().Compact(ctx, revision))
	require.NoError(t, watchFrom(fleets.Kind(), version), "a quiet kind keeps its history")
	err = watchFrom(kind.ConfigMap.Kind(), version)
	require.True(t, apierrors.IsResourceExpired(err), "%v", err)
	list.List.Continue = page.Continue
	_, err = c.Do(ctx, list)
	require.True(t, apierrors.IsResourceExpired(err), "%v", err)
}

func TestControllersCopyNothingBeyondTheirReserve(t *testing.T) {
	type text struct {
		Text string `json:"text,omitempty"`
	}
	type note = kind.Object[text, text]
	notes := kind.Must(kind.Define[text, text]("example.com/v1", "Note"))
	signs := kind.Must(kind.Define[text, text]("example.com/v1", "Sign")).ClusterScoped()
	ctx := t.Context()
	s, _ := start(t, func(cfg *apiserver.Config) { cfg.Kinds = append(cfg.Kinds, notes.Kind(), signs.Kind()) })
	for namespace, k := range map[string]kind.Type[*note]{"default": notes, "": signs} {
		controller := client.For(s.Client(authn.System("kube-controller-manager")), k)
		report := func(text string) error {
			_, err := controller.MutateStatus(ctx, namespace, "n", func(n *note) error {
				n.Status.Text = text
				return nil
			})
			return err
		}
		s.SetStorageQuota(0)
		_, err := controller.Create(ctx, &note{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "n", Finalizers: []string{"a.b/c"}}})
		require.NoError(t, err)
		s.SetStorageQuota(1)
		requireOverQuota(t, report("a copy"))
		require.NoError(t, controller.Delete(ctx, namespace, "n"))
		requireOverQuota(t, report(strings.Repeat("x", 10_000)))
		require.NoError(t, report("cleaning up"))
	}
}
