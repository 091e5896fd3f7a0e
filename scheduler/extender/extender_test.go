package extender_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/extender"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const gpu = "example.com/gpu"

func node(name string) *corev1.Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Status.Allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourcePods: resource.MustParse("10"), gpu: resource.MustParse("1")}
	return n
}

func pod(name string, requests corev1.ResourceList, priority int32) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default", UID: types.UID("uid-" + name)}}
	p.Spec.Containers, p.Spec.Priority = []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{Requests: requests}}}, &priority
	return p
}

// server is an extender with a fixed protocol response for each verb. It records the requests.
type server struct {
	answers map[string]string
	asked   map[string]map[string]any
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var question map[string]any
	if err := json.NewDecoder(r.Body).Decode(&question); err != nil || r.Method != http.MethodPost {
		http.Error(w, "what?", http.StatusBadRequest)
		return
	}
	verb := r.URL.Path[len("/scheduler/"):]
	s.asked[verb] = question
	answer, ok := s.answers[verb]
	if !ok {
		http.Error(w, "out of order", http.StatusServiceUnavailable)
		return
	}
	fmt.Fprint(w, answer)
}

// serve returns a server, and an empty cluster that calls it.
func serve(t *testing.T, cfg extender.Config, answers map[string]string) (*server, *extender.Extender, *scheduler.Trial) {
	s := &server{answers, make(map[string]map[string]any)}
	at := httptest.NewTLSServer(s)
	t.Cleanup(at.Close)
	cfg.URLPrefix = at.URL + "/scheduler/"
	cfg.TLSConfig = &extender.TLSConfig{CAData: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: at.Certificate().Raw})}
	e, err := extender.New(cfg)
	require.NoError(t, err)
	t.Cleanup(e.Close)
	sched, err := scheduler.New(controllertest.New(t).Client, append(plugins.Default(), e), scheduler.Config{})
	require.NoError(t, err)
	trial := sched.Try()
	for _, name := range []string{"a", "b", "c"} {
		trial, err = trial.With(node(name))
		require.NoError(t, err)
	}
	return s, e, trial
}

func TestExtenderChoosesNodes(t *testing.T) {
	s, _, trial := serve(t, extender.Config{FilterVerb: "filter", PrioritizeVerb: "prioritize", Weight: 100, NodeCacheCapable: true}, map[string]string{
		"filter": `{"NodeNames": ["b", "c"], "FailedNodes": {"a": "no licence"}}`, "prioritize": `[{"Host": "b", "Score": 2}, {"Host": "c", "Score": 9}]`,
	})
	_, p, err := trial.Place(pod("web", nil, 0))
	require.NoError(t, err)
	require.Equal(t, "c", p.Target)
	require.Equal(t, []any{"a", "b", "c"}, s.asked["filter"]["NodeNames"])
	require.Equal(t, []any{"b", "c"}, s.asked["prioritize"]["NodeNames"])
	require.Equal(t, "web", s.asked["filter"]["Pod"].(map[string]any)["metadata"].(map[string]any)["name"])

	s.answers["prioritize"] = `[{"Host": "b", "Score": 9}]`
	_, p, err = trial.Place(pod("web", nil, 0))
	require.NoError(t, err)
	require.Equal(t, "b", p.Target)

	s.answers["filter"] = `{"NodeNames": [], "FailedNodes": {"a": "no licence"}, "FailedAndUnresolvableNodes": {"b": "too old", "c": "too old"}}`
	_, p, err = trial.Place(pod("web", nil, 0))
	require.NoError(t, err)
	require.Contains(t, p.Message, "0/3 nodes are available: 1 no licence, 2 too old.")
}

func TestExtenderIsToldOfWholeNodes(t *testing.T) {
	s, _, trial := serve(t, extender.Config{FilterVerb: "filter"}, map[string]string{"filter": `{"Nodes": {"items": [{"metadata": {"name": "b"}}]}}`})
	_, p, err := trial.Place(pod("web", nil, 0))
	require.NoError(t, err)
	require.Equal(t, "b", p.Target)
	first := s.asked["filter"]["Nodes"].(map[string]any)["items"].([]any)[0].(map[string]any)
	require.Equal(t, "4", first["status"].(map[string]any)["allocatable"].(map[string]any)["cpu"])
}

func TestExtenderIsAskedAboutItsResources(t *testing.T) {
	s, _, trial := serve(t, extender.Config{FilterVerb: "filter", ManagedResources: []extender.ManagedResource{{Name: gpu}}}, map[string]string{})
	_, p, err := trial.Place(pod("web", nil, 0))
	require.NoError(t, err)
	require.NotEmpty(t, p.Target)
	require.Empty(t, s.asked)
	_, _, err = trial.Place(pod("train", corev1.ResourceList{gpu: resource.MustParse("1")}, 0))
	require.ErrorContains(t, err, "/scheduler/filter returned 503 Service Unavailable: \"out of order\\n\"")
}

func TestExtenderAloneKnowsIgnoredResources(t *testing.T) {
	for ignored, want := range map[bool]string{false: "", true: "b"} {
		_, e, trial := serve(t, extender.Config{
			FilterVerb: "filter", NodeCacheCapable: true, ManagedResources: []extender.ManagedResource{{Name: gpu, IgnoredByScheduler: ignored}},
		}, map[string]string{"filter": `{"NodeNames": ["b"]}`})
		a := scheduler.NewTarget(node("a"))
		unit := scheduler.NewTarget(node("x"), pod("train", corev1.ResourceList{gpu: resource.MustParse("8")}, 0)).Units[0]
		require.Equal(t, ignored, scheduler.NewCycle(unit, scheduler.NewSnapshot([]*scheduler.Target{a})).With(plugins.Resources{}, e).Fits(a) == nil)
		for _, bound := range []string{"", "", "elsewhere"} { // more than the nodes advertise
			train := pod("train", corev1.ResourceList{gpu: resource.MustParse("8")}, 0)
			train.Spec.NodeName = bound
			var p scheduler.Placement
			var err error
			trial, p, err = trial.Place(train)
			require.NoError(t, err)
			require.Equal(t, want, p.Target, p.Message)
		}
	}
	_, err := extender.New(extender.Config{URLPrefix: "http://x", FilterVerb: "f", ManagedResources: []extender.ManagedResource{{Name: gpu}, {Name: "cpu", IgnoredByScheduler: true}}})
	require.ErrorContains(t, err, `ManagedResources[1]: "cpu" can't be ignored by the scheduler: want an extended resource such as example.com/gpu`)
}

func TestIgnorableExtenderKeepsNobodyWaiting(t *testing.T) {
	for answer, why := range map[string]string{
		`{"Error": "no database"}`: "no database",
		`{"NodeNames": ["x"]}`:     `the response has node "x", which was not in the request`,
		`{`:                        "cannot decode the response",
	} {
		for _, ignorable := range []bool{false, true} {
			_, _, trial := serve(t, extender.Config{FilterVerb: "filter", NodeCacheCapable: true, Ignorable: ignorable}, map[string]string{"filter": answer})
			_, p, err := trial.Place(pod("web", nil, 0))
			if ignorable {
				require.NoError(t, err)
				require.NotEmpty(t, p.Target)
			} else {
				require.ErrorContains(t, err, why)
			}
		}
	}
}

func TestExtenderThatDoesNotAnswer(t *testing.T) {
	silent := make(chan struct{})
	at := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-silent }))
	defer at.Close()
	defer close(silent)
	e, err := extender.New(extender.Config{URLPrefix: at.URL, FilterVerb: "filter", HTTPTimeout: metav1.Duration{Duration: time.Millisecond}})
	require.NoError(t, err)
	defer e.Close()
	target := scheduler.NewTarget(node("a"), pod("web", nil, 0))
	_, v := e.FilterAll(scheduler.NewCycle(target.Units[0], scheduler.NewSnapshot(nil)), []*scheduler.Target{target})
	require.Equal(t, scheduler.Failed, v.Code)
	require.Contains(t, v.Reason, "deadline exceeded")
}

func TestExtenderReviewsVictims(t *testing.T) {
	whole := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")}
	for _, knowing := range []bool{false, true} {
		s, _, trial := serve(t, extender.Config{PreemptVerb: "preempt", NodeCacheCapable: knowing}, map[string]string{})
		on := map[string]string{}
		for i := range 3 {
			next, p, err := trial.Place(pod(fmt.Sprint("low-", i), whole, 0))
			require.NoError(t, err)
			trial, on[p.Target] = next, fmt.Sprint("low-", i)
		}
		s.answers["preempt"] = `{"NodeNameToMetaVictims": {"b": {"Pods": [{"UID": "uid-` + on["b"] + `"}]}}}`
		_, p, err := trial.Place(pod("high", whole, 5))
		require.NoError(t, err)
		require.Equal(t, scheduler.Placement{Target: "b", Victims: []string{"default/" + on["b"]}, Message: p.Message}, p)
		field := map[bool]string{false: "NodeNameToVictims", true: "NodeNameToMetaVictims"}[knowing]
		require.Len(t, s.asked["preempt"][field], 3)

		s.answers["preempt"] = `{"NodeNameToMetaVictims": {}}`
		_, p, err = trial.Place(pod("high", whole, 5))
		require.NoError(t, err)
		require.Empty(t, p.Target)
	}
}

func TestExtenderBinds(t *testing.T) {
	s, e, _ := serve(t, extender.Config{BindVerb: "bind"}, map[string]string{"bind": `{}`})
	target := scheduler.NewTarget(node("a"), pod("web", nil, 0))
	c := scheduler.NewCycle(target.Units[0], scheduler.NewSnapshot(nil))
	require.Nil(t, e.Bind(t.Context(), c, target))
	require.Equal(t, map[string]any{"PodName": "web", "PodNamespace": "default", "PodUID": "uid-web", "Node": "a"}, s.asked["bind"])
	s.answers["bind"] = `{"Error": "the node is gone"}`
	require.Equal(t, "bind: the node is gone", e.Bind(t.Context(), c, target).Reason)
}

func TestNewNamesWhatIsWrong(t *testing.T) {
	for want, cfg := range map[string]extender.Config{
		`URLPrefix: "gpus:8888": want a URL`: {URLPrefix: "gpus:8888", FilterVerb: "filter"},
		"want a verb":                        {URLPrefix: "http://gpus"},
		"Weight: 0: want more than 0":        {URLPrefix: "http://gpus", PrioritizeVerb: "prioritize"},
		"CAData or CAFile: no certificate":   {URLPrefix: "https://gpus", FilterVerb: "filter", TLSConfig: &extender.TLSConfig{CAData: []byte("x")}},
		"HTTPTimeout: -1s: want 0 or more":   {URLPrefix: "http://gpus", FilterVerb: "filter", HTTPTimeout: metav1.Duration{Duration: -time.Second}},
	} {
		_, err := extender.New(cfg)
		require.ErrorContains(t, err, want)
	}
}
