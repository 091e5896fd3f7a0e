package fakeclient

import (
	"encoding/json"
	"flag"
	"fmt"
	"regexp"
	"testing"

	"github.com/go-logr/logr"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	appsv1ac "k8s.io/client-go/applyconfigurations/apps/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/keelson-dev/keelson/compat/oracle"
	"github.com/keelson-dev/keelson/controller/fake"
)

var (
	kubeAPIServer = flag.String("kube-apiserver", "", "compare with this kube-apiserver binary")
	etcd          = flag.String("etcd", "", "the etcd binary for -kube-apiserver")
)

const crds = "../../controller/fake/testdata/crds"

func strictClient() client.WithWatch { return fake.NewClientBuilder().Strict().WithCRDs(crds).Build() }

// reference returns the configuration of a server that has the CRDs.
func reference(t *testing.T) *rest.Config {
	if *kubeAPIServer == "" {
		cfg, err := fake.RESTConfig(strictClient())
		require.NoError(t, err)
		return cfg
	}
	log.SetLogger(logr.Discard())
	t.Setenv("ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL", "500ms") // With etcd 3.4, a watch would otherwise time out.
	store, err := oracle.StartEtcd(t.Context(), *etcd, t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { store.Close() })
	server, err := oracle.StartAPIServer(t.Context(), *kubeAPIServer, t.TempDir(), oracle.SequenceFlags(store.Base)...)
	require.NoError(t, err)
	t.Cleanup(func() { server.Close() })

	cfg := &rest.Config{Host: server.Base, Transport: server.Client.Transport, QPS: -1}
	_, err = envtest.InstallCRDs(cfg, envtest.CRDInstallOptions{Paths: []string{crds}})
	require.NoError(t, err)
	return cfg
}

func TestStrictClientAgreesWithARealOne(t *testing.T) {
	realClient, err := client.NewWithWatch(reference(t), client.Options{})
	require.NoError(t, err)
	want, got := converse(t, realClient), converse(t, strictClient())
	require.Len(t, got, len(want))
	for i := range want {
		assert.Equal(t, want[i], got[i])
	}
}

var (
	// chosen matches what a server chooses freely.
	chosen = regexp.MustCompile(`"(uid|resourceVersion|time|creationTimestamp|deletionTimestamp|continue)":"[^"]+"`)
	// incidental matches the fake client's advice, and the value in an error of a CEL rule, for which Kubernetes 1.34 has its type.
	incidental = regexp.MustCompile(` \(a real API server would reject this too.*\)$|"\w+": host is`)
)

// transcript has a line for each call: its error, or else the object that it returned.
type transcript struct {
	t     *testing.T
	lines []string
}

func (r *transcript) add(step string, obj any, err error) {
	if err != nil {
		message := incidental.ReplaceAllString(err.Error(), "")
		r.lines = append(r.lines, fmt.Sprintf("%s: %s: %s", step, apierrors.ReasonForError(err), message))
		return
	}
	data, err := json.Marshal(obj)
	require.NoError(r.t, err)
	r.lines = append(r.lines, step+": "+chosen.ReplaceAllString(string(data), `"$1":"*"`))
}

// converse calls each method of a client.
func converse(t *testing.T, c client.WithWatch) []string {
	r := &transcript{t: t}
	r.builtIn(c)
	r.collections(c)
	r.custom(c)
	return r.lines
}

func (r *transcript) builtIn(c client.Client) {
	ctx, d := r.t.Context(), deployment("web", map[string]string{"app": "web"})
	r.add("dry run", d, c.Create(ctx, d.DeepCopy(), client.DryRunAll))
	r.add("create", d, c.Create(ctx, d, client.FieldOwner("creator")))
	stale := d.DeepCopy()
	d.Spec.Paused, d.Status.Replicas = true, 1
	r.add("update", d, c.Update(ctx, d))
	r.add("conflict", stale, c.Update(ctx, stale))
	d.Status.Replicas = 2
	r.add("status", d, c.Status().Update(ctx, d))

	for _, patch := range []client.Patch{
		client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"labels":{"a":"b"}}}`)),
		client.RawPatch(types.JSONPatchType, []byte(`[{"op":"replace","path":"/spec/replicas","value":-1}]`)),
		client.RawPatch(types.StrategicMergePatchType, []byte(`{"spec":{"template":{"spec":{"containers":[{"name":"b","image":"b"}]}}}}`)),
	} {
		r.add(string(patch.Type()), d, c.Patch(ctx, d, patch))
	}
	config := appsv1ac.Deployment("web", "default").WithSpec(appsv1ac.DeploymentSpec().WithReplicas(4))
	r.add("apply without an owner", config, c.Apply(ctx, config))
	r.add("forced apply", config, c.Apply(ctx, config, client.FieldOwner("applier"), client.ForceOwnership))
	status := appsv1ac.Deployment("web", "default").WithStatus(appsv1ac.DeploymentStatus().WithReadyReplicas(1))
	r.add("apply a status", status, c.Status().Apply(ctx, status, client.FieldOwner("applier")))

	scale := &autoscalingv1.Scale{}
	r.add("get scale", scale, c.SubResource("scale").Get(ctx, d, scale))
	scale.Spec.Replicas = 5
	r.add("update scale", scale, c.SubResource("scale").Update(ctx, d, client.WithSubResourceBody(scale)))

	r.add("orphan", nil, c.Delete(ctx, d, client.PropagationPolicy(metav1.DeletePropagationOrphan)))
	r.add("get", d, c.Get(ctx, client.ObjectKeyFromObject(d), d))
	r.add("no such namespace", nil, c.Create(ctx, &appsv1.Deployment{Namespace: "other", Name: "web"}))
	r.add("empty namespace", nil, c.Create(ctx, &corev1.Secret{Name: "a"}))
	r.add("empty name", nil, c.Delete(ctx, &corev1.Secret{Namespace: "default"}))
}

func (r *transcript) collections(c client.WithWatch) {
	ctx, here := r.t.Context(), client.InNamespace("default")
	w, err := c.Watch(ctx, &corev1.PodList{}, here)
	require.NoError(r.t, err)
	defer w.Stop()
	pods := make([]*corev1.Pod, 3)
	for i := range pods {
		pods[i] = &corev1.Pod{Namespace: "default", Name: fmt.Sprint("p", i), Labels: map[string]string{"odd": fmt.Sprint(i % 2)}}
		pods[i].Spec = running().Spec.Template.Spec
		require.NoError(r.t, c.Create(ctx, pods[i]))
		r.add("event", <-w.ResultChan(), nil)
	}

	list := &corev1.PodList{}
	r.add("first page", list, c.List(ctx, list, here, client.Limit(2)))
	r.add("second page", list, c.List(ctx, list, here, client.Limit(2), client.Continue(list.Continue)))
	r.add("evict", nil, c.SubResource("eviction").Create(ctx, pods[0], &policyv1.Eviction{}))
	r.add("delete all", nil, c.DeleteAllOf(ctx, &corev1.Pod{}, here, client.MatchingLabels{"odd": "1"}))
	r.add("the rest", list, c.List(ctx, list, client.MatchingFields{"status.phase": "Pending"}))
}

func (r *transcript) custom(c client.Client) {
	ctx, s := r.t.Context(), site()
	s.Object["unknown"], s.Object["status"] = true, map[string]any{"phase": "Pending"}
	r.add("strict fields", s, c.Create(ctx, s, client.FieldValidation(metav1.FieldValidationStrict)))
	r.add("create", s, c.Create(ctx, s))
	for _, patch := range []string{`{"spec":{"host":"b"}}`, `{"spec":{"replicas":-1}}`, `{"spec":{"replicas":2}}`} {
		r.add(patch, s, c.Patch(ctx, s, client.RawPatch(types.MergePatchType, []byte(patch))))
	}
	r.add("status", s, c.Status().Patch(ctx, s, client.RawPatch(types.MergePatchType, []byte(`{"status":{"phase":"Ready"}}`))))

	applied := site()
	applied.Object["spec"] = map[string]any{"ports": []any{map[string]any{"name": "http"}}}
	r.add("apply", applied, c.Apply(ctx, client.ApplyConfigurationFromUnstructured(applied), client.FieldOwner("applier")))

	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(s.GroupVersionKind().GroupVersion().WithKind("SiteList"))
	r.add("list", list, c.List(ctx, list))
	r.add("delete", nil, c.Delete(ctx, s))
	r.add("get", s, c.Get(ctx, client.ObjectKeyFromObject(s), s))
}
