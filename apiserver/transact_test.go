package apiserver_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestTransactIsOneWrite moves ships between fleets from many sides. Nobody ever sees one on its way, and none is lost.
func TestTransactIsOneWrite(t *testing.T) {
	_, c := start(t)
	all := client.For(c, fleets)
	const number, size, workers, moves = 4, 100, 8, 20
	for i := range number {
		_, err := all.Create(t.Context(), newFleet(fmt.Sprint("f", i), size))
		require.NoError(t, err)
	}
	view, err := client.Open(t.Context(), c, &client.Request{Verb: client.List, Kind: fleets.Kind()})
	require.NoError(t, err)
	defer func() { require.NoError(t, view.Watcher.Close()) }()

	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := 0; i < moves; {
				from, to := fmt.Sprint("f", (w+i)%number), fmt.Sprint("f", (w+i+1+w%2)%number)
				a, err := all.Get(t.Context(), "default", from)
				if err != nil {
					t.Error(err)
					return
				}
				b, err := all.Get(t.Context(), "default", to)
				if err != nil {
					t.Error(err)
					return
				}
				a, b = fleets.Copy(a), fleets.Copy(b)
				a.Spec.Size--
				b.Spec.Size++
				switch _, err := client.Transact(t.Context(), c, all.UpdateRequest(a), all.UpdateRequest(b)); {
				case err == nil:
					i++
				case !apierrors.IsConflict(err):
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()

	sizes := map[string]int32{}
	for _, item := range view.Items {
		sizes[item.GetName()] = item.(*fleet).Spec.Size
	}
	seen := map[int64]int{}
	for range 2 * workers * moves {
		event, err := view.Watcher.Next(t.Context())
		require.NoError(t, err)
		sizes[event.Object.GetName()] = event.Object.(*fleet).Spec.Size
		if seen[event.Revision]++; seen[event.Revision] == 2 {
			sum := int32(0)
			for _, n := range sizes {
				sum += n
			}
			require.EqualValues(t, number*size, sum, "at revision %d", event.Revision)
		}
	}
	require.Len(t, seen, workers*moves, "each move has one revision")
}

func TestTransactAllOrNothing(t *testing.T) {
	_, c := start(t)
	all, maps := client.For(c, fleets), client.For(c, kind.ConfigMap)
	config := func(name string) *corev1.ConfigMap {
		m := kind.ConfigMap.New()
		m.Namespace, m.Name = "default", name
		return m
	}
	gone := func(name string) {
		t.Helper()
		_, err := maps.Get(t.Context(), "default", name)
		require.True(t, apierrors.IsNotFound(err), "%s: %v", name, err)
	}

	_, err := client.Transact(t.Context(), c, maps.CreateRequest(config("a")), all.CreateRequest(newFleet("bad", -1)))
	require.True(t, apierrors.IsInvalid(err), "%v", err)
	require.ErrorContains(t, err, "request 1 of the transaction, create")
	gone("a")

	had, err := maps.Create(t.Context(), config("there"))
	require.NoError(t, err)
	_, err = client.Transact(t.Context(), c, maps.CreateRequest(config("a")), maps.CreateRequest(config("there")))
	require.True(t, apierrors.IsAlreadyExists(err), "%v", err)
	gone("a")

	_, err = client.Transact(t.Context(), c, maps.UpdateRequest(had), maps.DeleteRequest("default", "there"))
	require.True(t, apierrors.IsBadRequest(err), "%v", err)
	require.ErrorContains(t, err, "writes this object twice")

	_, err = client.Transact(t.Context(), c, maps.CreateRequest(config("a")), &client.Request{Verb: client.List, Kind: kind.ConfigMap.Kind()})
	require.True(t, apierrors.IsBadRequest(err), "%v", err)
	_, err = client.Transact(t.Context(), c, maps.CreateRequest(config("a"), client.DryRun()), maps.CreateRequest(config("b")))
	require.True(t, apierrors.IsBadRequest(err), "%v", err)
	_, err = client.Transact(t.Context(), c, maps.CreateRequest(config("a"), client.DryRun()), maps.CreateRequest(config("b"), client.DryRun()))
	require.NoError(t, err)
	gone("a")
	gone("b")
	eviction := &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "p"}, DeleteOptions: &metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}}
	_, err = client.Transact(t.Context(), c, maps.CreateRequest(config("a")), &client.Request{Verb: client.Create, Kind: pods.Kind(), Subresource: "eviction", Namespace: "default", Name: "p", Object: eviction})
	require.ErrorContains(t, err, "has another dryRun than the first")

	// An address that one of them takes from the other.
	service := func(name string) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.ServiceSpec{ClusterIP: "10.0.0.1"}}
	}
	typed := client.For(c, services)
	_, err = client.Transact(t.Context(), c, typed.CreateRequest(service("x")), typed.CreateRequest(service("y")))
	require.True(t, apierrors.IsInvalid(err), "%v", err)

	// All of it: a create, an update, one that changes nothing, a delete.
	small, err := all.Create(t.Context(), newFleet("f", 1))
	require.NoError(t, err)
	_, err = maps.Create(t.Context(), config("old"))
	require.NoError(t, err)
	bigger := newFleet("f", 2)
	bigger.ResourceVersion = small.ResourceVersion
	out, err := client.Transact(t.Context(), c, maps.CreateRequest(config("a")), all.UpdateRequest(bigger), maps.UpdateRequest(had), maps.DeleteRequest("default", "old"))
	require.NoError(t, err)
	require.Equal(t, out[0].Object.GetResourceVersion(), out[1].Object.GetResourceVersion())
	require.Equal(t, had.ResourceVersion, out[2].Object.GetResourceVersion())
	require.True(t, out[3].Deleted)
	gone("old")
	out, err = client.Transact(t.Context(), c)
	require.NoError(t, err)
	require.Empty(t, out)
}

// TestTheFirstRefusalIsTold has requests refused in another order than theirs.
func TestTheFirstRefusalIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := start(t, func(cfg *apiserver.Config) {
			cfg.Admission = []admission.Plugin{{Name: "slow", Validate: func(ctx context.Context, r *admission.Request) error {
				took, err := time.ParseDuration(r.Name)
				if err != nil {
					return nil
				}
				select {
				case <-time.After(took):
					return admission.Forbidden(r, "after "+r.Name)
				case <-ctx.Done():
					return ctx.Err()
				}
			}}}
		})
		maps := client.For(c, kind.ConfigMap)
		create := func(name string) *client.Request {
			m := kind.ConfigMap.New()
			m.Namespace, m.Name = "default", name
			return maps.CreateRequest(m)
		}
		begun := time.Now()
		_, err := client.Transact(t.Context(), c, create("fine"), create("2s"), create("3s"), create("1s"), create("1h"), create("fine-too"))
		require.EqualError(t, err, `request 1 of the transaction, create configmaps 2s: configmaps "2s" is forbidden: after 2s`)
		require.Equal(t, 2*time.Second, time.Since(begun), "those behind it are not waited for")
	})
}

// TestTransactionsOverHTTP has what a client of package https never sends, and who may send what.
func TestTransactionsOverHTTP(t *testing.T) {
	s, c := start(t, func(cfg *apiserver.Config) {
		cfg.AllowAnonymous = true
		cfg.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.User.In(authn.GroupMasters) || (a.Resource == "fleets" || a.Group == "authorization.k8s.io") && a.Verb == "create"}, nil
		})
	})
	const fleet = `{"method": "POST", "path": "/apis/games.example.com/v1/namespaces/default/fleets", "body": {"apiVersion": "games.example.com/v1", "kind": "Fleet", "metadata": {"name": "%s"}, "spec": {"size": 1}}}`
	const maps = "/api/v1/namespaces/default/configmaps"
	send := func(method, body string) (int, string) {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(method, "/transaction", strings.NewReader(body)))
		return w.Code, w.Body.String()
	}
	for request, want := range map[string]string{
		`{"method": "DELETE", "path": "` + maps + `/a"}`:                                       `403 request 1 of the transaction, delete configmaps a: configmaps \"a\" is forbidden`,
		`{"method": "POST", "path": "` + maps + `", "body": {"metadata": 3}}`:                  `400 request 1 of the transaction: `,
		`{"method": "GET", "path": "` + maps + `/a"}`:                                          `400 request 1 of the transaction: GET ` + maps + `/a: a transaction can POST, PUT, PATCH and DELETE objects`,
		`{"method": "POST", "path": "/api/v1/namespaces/default/pods/a/exec"}`:                 `400 request 1 of the transaction: `,
		`{"method": "POST", "path": "/transaction"}`:                                           `400 request 1 of the transaction: `,
		`{"method": "POST", "path": "https://example.com` + maps + `"}`:                        `400 request 1 of the transaction: path: `,
		`{"method": "POST", "path": "/api/v1/namespaces/default%2fx/configmaps"}`:              `400 request 1 of the transaction: path `,
		`{"method": "DELETE", "path": "` + maps + `/a?explain=true"}`:                          `400 request 1 of the transaction: explain: `,
		`{"method": "DELETE", "path": "/apis/games.example.com/v1/namespaces/default/fleets"}`: `400 request 1 of the transaction is a deletecollection, must be `,
		`{"method": "POST", "path": "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", "body": {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": {"nonResourceAttributes": {"verb": "get", "path": "/"}}}}`: `400 a transaction can POST, PUT, PATCH and DELETE objects`,
		`{"verb": "POST"}`: `400 the body is no transaction in JSON: json: unknown field \"verb\"`,
	} {
		code, body := send(http.MethodPost, `{"requests": [`+fmt.Sprintf(fleet, "lost")+`, `+request+`]}`)
		status, text, _ := strings.Cut(want, " ")
		require.Equal(t, status, fmt.Sprint(code), "%s: %s", request, body)
		require.Contains(t, body, text, request)
	}
	_, err := client.For(c, fleets).Get(t.Context(), "default", "lost")
	require.True(t, apierrors.IsNotFound(err), "%v", err)
	code, _ := send(http.MethodGet, "")
	require.Equal(t, http.StatusMethodNotAllowed, code)
	code, body := send(http.MethodPost, `{"requests": [`+strings.Repeat("{},", 500)+`{}]}`)
	require.Equal(t, http.StatusBadRequest, code)
	require.Contains(t, body, "has 501 requests, may have 500")

	code, body = send(http.MethodPost, `{"requests": [`+fmt.Sprintf(fleet, "a")+`, `+fmt.Sprintf(fleet, "b")+`]}`)
	require.Equal(t, http.StatusOK, code, body)
	a, err := client.For(c, fleets).Get(t.Context(), "default", "a")
	require.NoError(t, err)
	b, err := client.For(c, fleets).Get(t.Context(), "default", "b")
	require.NoError(t, err)
	require.Equal(t, a.ResourceVersion, b.ResourceVersion)
}

// TestTransactChargesTogether has several requests of one transaction charged to one quota, and to one disruption budget.
func TestTransactChargesTogether(t *testing.T) {
	_, c := start(t, func(cfg *apiserver.Config) {
		cfg.Kinds = builtin.Kinds()
		cfg.AdmissionFrom = func(self client.Client) []admission.Plugin { return []admission.Plugin{builtin.Quotas(self)} }
	})
	pods, quotas, budgets := client.For(c, kind.Pod), client.For(c, kind.ResourceQuota), client.For(c, kind.PodDisruptionBudget)
	web := map[string]string{"app": "web"}
	pod := func(name string) *corev1.Pod {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, Labels: web}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "a", Image: "a"}}}}
	}
	list := func(n string) corev1.ResourceList { return corev1.ResourceList{"pods": resource.MustParse(n)} }
	_, err := quotas.Create(t.Context(), &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "q"}, Spec: corev1.ResourceQuotaSpec{Hard: list("3")}})
	require.NoError(t, err)
	_, err = quotas.MutateStatus(t.Context(), "default", "q", func(q *corev1.ResourceQuota) error {
		q.Status = corev1.ResourceQuotaStatus{Hard: list("3"), Used: list("0")}
		return nil
	})
	require.NoError(t, err)
	used := func() string {
		q, err := quotas.Get(t.Context(), "default", "q")
		require.NoError(t, err)
		return q.Status.Used.Pods().String()
	}
	_, err = client.Transact(t.Context(), c, pods.CreateRequest(pod("a")), pods.CreateRequest(pod("b")))
	require.NoError(t, err)
	require.Equal(t, "2", used())
	_, err = client.Transact(t.Context(), c, pods.CreateRequest(pod("c")), pods.CreateRequest(pod("d")))
	require.EqualError(t, err, `request 1 of the transaction, create pods d: pods "d" is forbidden: exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3`)
	require.Equal(t, "2", used())
	dry := func(name string) *client.Request { return pods.CreateRequest(pod(name), client.DryRun()) }
	_, err = client.Transact(t.Context(), c, dry("c"), dry("d"))
	require.ErrorContains(t, err, "request 1 of the transaction, create pods d: pods \"d\" is forbidden: exceeded quota", "a dry run says what would happen")
	_, err = client.Transact(t.Context(), c, dry("c"), dry("c"))
	require.ErrorContains(t, err, "writes this object twice")
	_, err = client.Transact(t.Context(), c, dry("c"), pods.DeleteRequest("default", "a", client.DryRun()))
	require.NoError(t, err)
	require.Equal(t, "2", used())

	for _, name := range []string{"a", "b"} {
		_, err := pods.MutateStatus(t.Context(), "default", name, func(p *corev1.Pod) error {
			p.Status.Phase, p.Status.Conditions = corev1.PodRunning, []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
			return nil
		})
		require.NoError(t, err)
	}
	_, err = budgets.Create(t.Context(), &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"}, Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: web}}})
	require.NoError(t, err)
	allow := func(n int32) {
		_, err := budgets.MutateStatus(t.Context(), "default", "web", func(b *policyv1.PodDisruptionBudget) error {
			b.Status = policyv1.PodDisruptionBudgetStatus{ObservedGeneration: 1, DisruptionsAllowed: n}
			return nil
		})
		require.NoError(t, err)
	}
	evict := func(name string) *client.Request {
		return &client.Request{Verb: client.Create, Kind: kind.Pod.Kind(), Subresource: "eviction", Namespace: "default", Name: name, Object: &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}}
	}
	allow(1)
	_, err = client.Transact(t.Context(), c, evict("a"), evict("b"))
	require.ErrorContains(t, err, "request 1 of the transaction, create pods b: Cannot evict pod")
	allow(2)
	_, err = client.Transact(t.Context(), c, evict("a"), evict("b"))
	require.NoError(t, err)
	b, err := budgets.Get(t.Context(), "default", "web")
	require.NoError(t, err)
	require.Zero(t, b.Status.DisruptionsAllowed)
	require.Len(t, b.Status.DisruptedPods, 2)
}

// TestOnWritten tells plugins of what has been written, and of nothing else.
func TestOnWritten(t *testing.T) {
	var mu sync.Mutex
	written := map[string]int64{}
	listen := admission.Plugin{Name: "listen", Validate: func(_ context.Context, r *admission.Request) error {
		what := fmt.Sprint(r.Verb, " ", r.Name)
		r.OnWritten(func(revision int64) {
			mu.Lock()
			defer mu.Unlock()
			written[what] = revision
		})
		return nil
	}}
	s, c := start(t, func(cfg *apiserver.Config) { cfg.Admission = []admission.Plugin{listen} })
	all := client.For(c, fleets)
	a, err := all.Create(t.Context(), newFleet("a", 1))
	require.NoError(t, err)
	taken, err := all.Create(t.Context(), newFleet("taken", 1))
	require.NoError(t, err)
	_, err = client.Transact(t.Context(), c, all.UpdateRequest(resized(a, 2)), all.CreateRequest(newFleet("taken", 1)))
	require.True(t, apierrors.IsAlreadyExists(err), "%v", err)
	_, err = client.Transact(t.Context(), c, all.UpdateRequest(resized(a, 3)), all.CreateRequest(newFleet("b", 1)))
	require.NoError(t, err)
	after, err := s.Store().Revision(t.Context())
	require.NoError(t, err)
	_, err = client.Transact(t.Context(), c, all.UpdateRequest(resized(taken, 1)), all.CreateRequest(newFleet("c", 1)))
	require.NoError(t, err, "nothing differs in one of them")
	require.Equal(t, after+1, written["create c"])
	delete(written, "create c")
	require.Equal(t, map[string]int64{"create a": revisionOf(t, a), "create taken": revisionOf(t, taken), "update a": after, "create b": after}, written)
}

func resized(f *fleet, size int32) *fleet {
	f = fleets.Copy(f)
	f.Spec.Size = size
	return f
}

func revisionOf(t *testing.T, f *fleet) int64 {
	revision, err := client.ParseRevision(f.ResourceVersion)
	require.NoError(t, err)
	return revision
}
