package managertest_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

type ringSpec struct {
	Replicas     int32             `json:"replicas"`
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	Port         *int32            `json:"port,omitempty"`
}

type ring = kind.Object[ringSpec, greetingStatus]

var rings = kind.Must(kind.Define[ringSpec, greetingStatus]("example.com/v1", "Ring"))

const ringSample = "{apiVersion: example.com/v1, kind: Ring, metadata: {name: db}, spec: {replicas: 2, port: 7000%s}}"

// ringKeeper keeps a Deployment, a ConfigMap for each pod, and one that lists a label of the pods' Nodes.
type ringKeeper struct {
	label  string
	bug    string
	seen   map[string]bool   // the Nodes of all pods
	owners map[string]string // the Nodes by their addresses, in all runs
}

func (k *ringKeeper) sync(ctx context.Context, c client.Client, r *ring) error {
	if k.bug == "creates once" {
		if _, err := client.For(c, kind.ConfigMap).Get(ctx, r.Namespace, r.Name); !apierrors.IsNotFound(err) {
			return err
		}
	}
	_, err := client.For(c, kind.Deployment).CreateOrUpdate(ctx, r.Namespace, r.Name, func(d *appsv1.Deployment) error {
		pod := &d.Spec.Template
		if d.Spec.Selector == nil {
			pod.Labels, pod.Spec.Containers = map[string]string{"ring": r.Name}, []corev1.Container{{Name: "main", Image: "db"}}
			d.Spec.Selector = &metav1.LabelSelector{MatchLabels: pod.Labels}
		}
		if k.bug == "keeps pods apart" {
			terms := []corev1.PodAffinityTerm{{LabelSelector: d.Spec.Selector, TopologyKey: corev1.LabelHostname}}
			apart := &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: terms}
			pod.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: apart}
		}
		if k.bug == "trusts the webhook" {
			pod.Spec.Containers[0].Args = []string{fmt.Sprint(*r.Spec.Port)}
		}
		if k.bug != "keeps the selector" || r.Spec.NodeSelector != nil {
			pod.Spec.NodeSelector = r.Spec.NodeSelector
		}
		d.Spec.Replicas = &r.Spec.Replicas
		return controller.Own(r, d, rings.Kind())
	})
	pods, listErr := client.For(c, kind.Pod).List(ctx, client.InNamespace(r.Namespace))
	if err = errors.Join(err, listErr); err != nil {
		return err
	}
	values := map[string]string{}
	for _, pod := range pods.Items {
		if pod.Spec.NodeName == "" || (pod.DeletionTimestamp != nil && k.bug != "serves terminating pods") {
			continue
		}
		k.seen[pod.Spec.NodeName] = true
		node, err := client.For(c, kind.Node).Get(ctx, "", pod.Spec.NodeName)
		if err != nil && k.bug == "assumes the Node" {
			panic("no Node")
		}
		if err != nil {
			return err
		}
		if node.Labels[k.label] == "" {
			return fmt.Errorf("node %s lacks the label %s", node.Name, k.label)
		}
		if ip := pod.Status.HostIP; pod.Status.Phase == corev1.PodRunning {
			if ip == "" || cmp.Or(k.owners[ip], node.Name) != node.Name {
				return fmt.Errorf("node %s has no address of its own: %q", node.Name, ip)
			}
			k.owners[ip] = node.Name
		}
		values[node.Labels[k.label]] = node.Name
		_, err = client.For(c, kind.ConfigMap).CreateOrUpdate(ctx, r.Namespace, pod.Name, func(cm *corev1.ConfigMap) error {
			return controller.Own(pod, cm, kind.Pod.Kind())
		})
		if err != nil {
			return err
		}
	}
	_, err = client.For(c, kind.ConfigMap).CreateOrUpdate(ctx, r.Namespace, r.Name, func(cm *corev1.ConfigMap) error {
		cm.Data = values
		return controller.Own(r, cm, rings.Kind())
	})
	return err
}

func (k *ringKeeper) operator(t *testing.T, samples string, classes ...string) managertest.Operator {
	k.seen, k.owners = map[string]bool{}, map[string]string{}
	add := func(m *controller.Manager) error {
		cache := controller.InformerFor(m, rings)
		reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
			if r, ok := cache.Get(key.Namespace, key.Name); ok && r.DeletionTimestamp == nil {
				return controller.Result{}, k.sync(ctx, m.Client(), r)
			}
			return controller.Result{}, nil
		}
		pods := controller.Watches(kind.Pod, func(pod *corev1.Pod) []controller.Key {
			return []controller.Key{{Namespace: pod.Namespace, Name: pod.Labels["ring"]}}
		})
		_, err := controller.New(m, "rings", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(rings), pods)
		return err
	}
	return managertest.Operator{
		Cluster:  keelson.Config{Kinds: []*kind.Kind{rings.Kind()}},
		Samples:  []string{tempFile(t, samples)},
		Main:     managertest.Controllers(controller.ManagerConfig{}, add),
		Explorer: controllertest.Explorer{Only: classes, Pairs: -1, Replays: -1, Accepted: filepath.Join(t.TempDir(), "accepted.txt")},
	}
}

func (k *ringKeeper) nodes() []string { return slices.Sorted(maps.Keys(k.seen)) }

const rackNodes = `
---
{apiVersion: v1, kind: Node, metadata: {name: control, labels: {rack: r0}}, spec: {taints: [{key: control, effect: NoSchedule}]}}
---
{apiVersion: v1, kind: Node, metadata: {name: left, labels: {rack: r1}}}
---
{apiVersion: v1, kind: Node, metadata: {name: right, labels: {rack: r2}}}`

func TestPlacementRaisesNoFalseAlarm(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		label, samples string
		nodes          []string
	}{
		"default Nodes":    {label: corev1.LabelTopologyZone, samples: fmt.Sprintf(ringSample, ""), nodes: []string{"node", "node-2"}},
		"Nodes of samples": {label: "rack", samples: fmt.Sprintf(ringSample, "") + rackNodes, nodes: []string{"left", "right"}},
		"a kubelet's label": {
			label: corev1.LabelOSStable, samples: fmt.Sprintf(ringSample, "") + rackNodes, nodes: []string{"left", "right"},
		},
		"no fit": {label: "rack", samples: fmt.Sprintf(ringSample, ", nodeSelector: {rack: r7}"), nodes: []string{"extra-node-1"}},
	} {
		t.Run(name, func(t *testing.T) {
			k := &ringKeeper{label: c.label}
			require.Empty(t, k.operator(t, c.samples, "foreground").Search(t).Findings)
			require.Equal(t, c.nodes, k.nodes())

			operator := k.operator(t, c.samples, "edit", "order", "node-lost", "pod-terminating")
			operator.Values = map[string][]any{"spec.port": {}}
			report := operator.Search(t)
			require.Empty(t, report.Findings, report)
			require.Regexp(t, `\d pod-terminating, \d node-lost\)`, report.String())
			require.NotContains(t, report.String(), "no run could be judged")
		})
	}
}

func TestAPodOfTheSamplesRaisesNoAlarmOnALostNode(t *testing.T) {
	testenv.Long(t)
	const pod = "\n---\n{apiVersion: v1, kind: Pod, metadata: {name: client-0}, spec: {containers: [{name: main, image: client}]}}"
	k := &ringKeeper{label: corev1.LabelTopologyZone}
	report := k.operator(t, fmt.Sprintf(ringSample, "")+pod, "node-lost").Search(t)
	require.Positive(t, report.Singles)
	require.Empty(t, report.Findings, report)
}

func TestAChildMayBeNamedLikeANode(t *testing.T) {
	testenv.Long(t)
	k := &ringKeeper{label: corev1.LabelTopologyZone, bug: "creates once"}
	sample := strings.Replace(fmt.Sprintf(ringSample, ""), "name: db", "name: csi-node", 1)
	require.Contains(t, k.operator(t, sample, "delete-owned").Search(t).String(), "Deployment default/csi-node: is missing")
}

func TestNodesAreAddedUpToALimit(t *testing.T) {
	testenv.Long(t)
	k := &ringKeeper{label: corev1.LabelHostname, bug: "keeps pods apart"}
	sample := strings.Replace(fmt.Sprintf(ringSample, ""), "replicas: 2", "replicas: 20", 1)
	require.Empty(t, k.operator(t, sample, "foreground").Search(t).Findings)
	require.Len(t, k.nodes(), 3+16)
}

func TestBugsOfPlacementAreFound(t *testing.T) {
	testenv.Long(t)
	for bug, c := range map[string]struct{ class, want string }{
		"assumes the Node":        {class: "node-lost", want: "the controller panics if Node node vanishes"},
		"serves terminating pods": {class: "pod-terminating", want: "was created again while Pod default/db-"},
		"keeps the selector":      {class: "edit", want: "a change is not fully applied if spec.nodeSelector is removed"},
	} {
		t.Run(bug, func(t *testing.T) {
			k := &ringKeeper{label: corev1.LabelTopologyZone, bug: bug}
			operator := k.operator(t, fmt.Sprintf(ringSample, ""), c.class)
			operator.Values = map[string][]any{"spec.port": {}, "spec.replicas": {}, "spec.nodeSelector": {map[string]string{"gpu": "any"}}}
			report := operator.Search(t)
			require.Len(t, report.Findings, 1, report)
			require.Contains(t, report.Findings[0].String(), c.want)

			operator.Explorer.Replay = report.Findings[0].Replay
			require.Len(t, operator.Search(t).Findings, 1)
		})
	}
}

func TestAnAcceptedFileDoesNotNarrowTheSearch(t *testing.T) {
	testenv.Long(t)
	k := &ringKeeper{label: corev1.LabelTopologyZone, bug: "assumes the Node"}
	operator := k.operator(t, fmt.Sprintf(ringSample, ""))
	const header = "# Findings of Explore that do not fail the test. KEELSON_ACCEPT=1 go test updates this file.\n"
	require.NoError(t, os.WriteFile(operator.Explorer.Accepted, []byte(header), 0o600))
	operator.Explorer.Skip = []string{
		"edit", "name", "neighbor", "never-ready", "error", "outage", "lost-reply", "conflict", "crash-before", "crash-after", "crash-long",
		"delay", "overtake", "down", "late", "lag", "missed", "slow-cluster", "delete-owned", "change-owned", "pod-slow", "pod-unready",
		"pod-replaced", "foreign-label", "foreign-finalizer", "pod-terminating",
	}
	operator.Values = map[string][]any{"spec": {}}
	report := operator.Search(t)
	require.Len(t, report.Findings, 1, report)
}

const portWebhook = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: rings}
webhooks:
- name: rings.example.com
  admissionReviewVersions: [v1]
  clientConfig: {url: "https://operator.invalid/port"}
  sideEffects: None
  rules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [rings]}]
`

func defaultPort(w http.ResponseWriter, r *http.Request) {
	var review admissionv1.AdmissionReview
	var obj ring
	if json.NewDecoder(r.Body).Decode(&review) != nil || json.Unmarshal(review.Request.Object.Raw, &obj) != nil {
		return
	}
	review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
	if obj.Spec.Port == nil {
		review.Response.Patch = []byte(`[{"op": "add", "path": "/spec/port", "value": 7000}]`)
		review.Response.PatchType = new(admissionv1.PatchTypeJSONPatch)
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(review)
}

func TestObjectsPredateTheWebhooks(t *testing.T) {
	testenv.Long(t)
	for bug, findings := range map[string]int{"": 0, "trusts the webhook": 1} {
		k := &ringKeeper{label: corev1.LabelTopologyZone, bug: bug}
		operator := k.operator(t, fmt.Sprintf(ringSample, ""), "no-webhooks")
		operator.Manifests = []string{tempFile(t, portWebhook)}
		operator.Setup = func(_ *controllertest.T, cp *managertest.ControlPlane) { cp.Webhooks.HandleFunc("/port", defaultPort) }
		report := operator.Search(t)
		require.Equal(t, 1, report.Inputs)
		require.Len(t, report.Findings, findings)
		for _, f := range report.Findings {
			require.Contains(t, f.String(), "the controller panics if the Ring predates the webhooks, and spec.port is not set")
			operator.Explorer.Replay = f.Replay
			require.Len(t, operator.Search(t).Findings, 1)
		}
	}
}

func TestSamplesMayBeAmongOtherFiles(t *testing.T) {
	const sample = "{apiVersion: example.com/v1, kind: Greeting, metadata: {name: a}, spec: {text: hello}}"
	others := map[string]string{
		"copy.yaml":     sample,
		"monitor.yaml":  "{apiVersion: monitoring.example.com/v1, kind: Monitor, metadata: {name: a}}",
		"patch.yaml":    "- {op: remove, path: /a}",
		"template.yaml": "kind: Greeting\n{{ if .Values.a }}\nspec: {}\n{{ end }}",
		"values.yaml":   "replicas: 1",
		"users.json":    `["a"]`,
	}
	operator := greetingOperator()
	operator.Explorer.Only, operator.Samples = []string{"foreground"}, []string{t.TempDir()}
	write := func(name, content string) {
		require.NoError(t, os.WriteFile(filepath.Join(operator.Samples[0], name), []byte(content), 0o600))
	}
	write("a.yaml", sample)
	for name, content := range others {
		write(name, content)
	}
	report := operator.Search(t).String()
	for name := range others {
		require.Contains(t, report, "not used as a sample: "+filepath.Join(operator.Samples[0], name))
	}

	write("mistake.yaml", "apiVersion: v1\nkind: Secret\nmetadata:\n\tname: a")
	require.ErrorContains(t, managertest.SearchError(t, operator), "line 4: found character that cannot start any token")
}
