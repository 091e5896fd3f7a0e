package explore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// StackSpec has enough pod templates to make its CRD a megabyte in size.
type StackSpec struct {
	Image        string                      `json:"image"`
	Replicas     int32                       `json:"replicas"`
	Args         []string                    `json:"args,omitempty"`
	Env          []corev1.EnvVar             `json:"env,omitempty"`
	Resources    corev1.ResourceRequirements `json:"resources,omitzero"`
	NodeSelector map[string]string           `json:"nodeSelector,omitempty"`
	Tolerations  []corev1.Toleration         `json:"tolerations,omitempty"`
	Config       map[string]string           `json:"config,omitempty"`

	Backup   *corev1.PodTemplateSpec `json:"backup,omitempty"`
	Exporter *corev1.PodTemplateSpec `json:"exporter,omitempty"`
	Gateway  *corev1.PodTemplateSpec `json:"gateway,omitempty"`
	Janitor  *corev1.PodTemplateSpec `json:"janitor,omitempty"`
	Worker   *corev1.PodTemplateSpec `json:"worker,omitempty"`
}

type StackStatus struct {
	ReadyReplicas int32 `json:"readyReplicas,omitempty"`
}

type Stack = kind.Object[StackSpec, StackStatus]

const stackSample = `
apiVersion: example.com/v1
kind: Stack
metadata: {name: shop}
spec:
  image: shop:1.2
  replicas: 2
  args: [--verbose, --port=8080]
  env: [{name: MODE, value: fast}]
  resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 256Mi}}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{key: dedicated, operator: Equal, value: shop, effect: NoSchedule}]
  config: {currency: EUR, theme: dark}
`

// stackReconciler keeps a ConfigMap and a Deployment for each Stack.
type stackReconciler struct{ client.Client }

func (r stackReconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	stack := &Stack{}
	if err := r.Get(ctx, req.NamespacedName, stack); err != nil || stack.DeletionTimestamp != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	spec, meta := stack.Spec, metav1.ObjectMeta{Namespace: req.Namespace, Name: req.Name}
	config, d := &corev1.ConfigMap{ObjectMeta: meta}, &appsv1.Deployment{ObjectMeta: meta}
	_, configErr := ctrl.CreateOrUpdate(ctx, r, config, func() error {
		config.Data = spec.Config
		return ctrl.SetControllerReference(stack, config, r.Scheme())
	})
	_, err := ctrl.CreateOrUpdate(ctx, r, d, func() error {
		pod := &d.Spec.Template
		if d.Spec.Selector == nil {
			pod.Labels = map[string]string{"stack": string(stack.UID)}
			pod.Spec.Containers = []corev1.Container{{Name: "main"}}
			d.Spec.Selector = &metav1.LabelSelector{MatchLabels: pod.Labels}
		}
		c := &pod.Spec.Containers[0]
		c.Image, c.Args, c.Env, c.Resources = spec.Image, spec.Args, spec.Env, spec.Resources
		d.Spec.Replicas, pod.Spec.NodeSelector, pod.Spec.Tolerations = &spec.Replicas, spec.NodeSelector, spec.Tolerations
		return ctrl.SetControllerReference(stack, d, r.Scheme())
	})
	if err = errors.Join(configErr, err); err != nil || stack.Status.ReadyReplicas == d.Status.ReadyReplicas {
		return ctrl.Result{}, err
	}
	stack.Status.ReadyReplicas = d.Status.ReadyReplicas
	return ctrl.Result{}, r.Status().Update(ctx, stack)
}

func stackOperator(t *testing.T) managertest.Operator {
	ctrl.SetLogger(logr.Discard())
	stacks, scheme := kind.Must(kind.Define[StackSpec, StackStatus]("example.com/v1", "Stack")), runtime.NewScheme()
	require.NoError(t, errors.Join(appsv1.AddToScheme(scheme), corev1.AddToScheme(scheme), stacks.AddToScheme(scheme)))
	definition, err := crd.Export(stacks.Kind())
	require.NoError(t, err)
	manifest, err := yaml.Marshal(definition)
	require.NoError(t, err)
	t.Logf("the CRD has %d bytes", len(manifest))
	file := func(content []byte) []string {
		path := filepath.Join(t.TempDir(), "file.yaml")
		require.NoError(t, os.WriteFile(path, content, 0o600))
		return []string{path}
	}
	setup := func(_ context.Context, m ctrl.Manager) error {
		builder := ctrl.NewControllerManagedBy(m).For(&Stack{}).Owns(&appsv1.Deployment{}).Owns(&corev1.ConfigMap{})
		return builder.Complete(stackReconciler{m.GetClient()})
	}
	return managertest.Operator{
		Manifests: file(manifest),
		Samples:   file([]byte(stackSample)),
		Main:      managertest.Manager(ctrl.NewManager, ctrl.Options{Scheme: scheme}, setup),
	}
}

// TestOperatorRate tries classes whose runs do not depend on how edits are combined, so that versions of Explore can be compared.
func TestOperatorRate(t *testing.T) {
	operator := stackOperator(t)
	operator.Explorer = controllertest.Explorer{Only: []string{"foreground"}, Pairs: -1, Replays: -1, Budget: -1}
	if *rounds > 0 {
		operator.Explorer.Only = []string{"foreground", "name", "lost-reply"}
	}
	for range max(1, *rounds) {
		before := cpuTime(t)
		report := operator.Search(t)
		used := cpuTime(t) - before
		t.Logf("%d runs in %v of CPU time: %v per run", report.Runs, used.Round(time.Millisecond), used/time.Duration(report.Runs))
	}
}

// TestOperatorReach requires a search to try every field of the sample. Without -rounds, it has a fraction of the default runs.
func TestOperatorReach(t *testing.T) {
	operator := stackOperator(t)
	if *rounds == 0 {
		operator.Explorer = controllertest.Explorer{Only: []string{"edit"}, Runs: 60}
	}
	before := cpuTime(t)
	report := operator.Search(t)
	t.Logf("%s\nCPU time: %v", report, (cpuTime(t) - before).Round(time.Second))
	require.NotContains(t, report.String(), "fields of the first sample that were not fully tried")
}
