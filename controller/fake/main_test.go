package fake_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/controller/fake"
)

// No test closes a client, so this also checks that none needs it.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Site is a custom kind with a Go type.
type Site struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec   SiteSpec   `json:"spec,omitzero"`
	Status SiteStatus `json:"status,omitzero"`
}

type SiteSpec struct {
	Host     string `json:"host,omitempty"`
	Replicas int    `json:"replicas,omitempty"`
}

type SiteStatus struct {
	Phase string `json:"phase,omitempty"`
}

func (s *Site) DeepCopyObject() runtime.Object {
	out := *s
	s.DeepCopyInto(&out.ObjectMeta)
	return &out
}

// builder has a scheme that knows Site, but not the options of its group, like those of many tests.
func builder(t *testing.T, fixtures ...client.Object) *fake.ClientBuilder {
	s := runtime.NewScheme()
	require.NoError(t, scheme.AddToScheme(s))
	s.AddKnownTypes(schema.GroupVersion{Group: "example.com", Version: "v1"}, &Site{})
	return fake.NewClientBuilder().WithScheme(s).WithObjects(fixtures...)
}

func site() *Site {
	return &Site{Namespace: "default", Name: "shop", Spec: SiteSpec{Host: "shop.example.com"}}
}

func configMap(name string) *corev1.ConfigMap {
	return &corev1.ConfigMap{Namespace: "default", Name: name}
}

func pod(name string) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "default", Name: name, Labels: map[string]string{"app": "web"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "web:1"}}},
	}
}

func deployment() *appsv1.Deployment {
	p := pod("")
	return &appsv1.Deployment{Namespace: "default", Name: "web", Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: p.Labels},
		Template: corev1.PodTemplateSpec{Labels: map[string]string{"app": "web"}, Spec: p.Spec},
	}}
}

func service(name string) *corev1.Service {
	return &corev1.Service{Namespace: "default", Name: name, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}
}

func object(t *testing.T, manifest string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	require.NoError(t, yaml.Unmarshal([]byte(manifest), u))
	return u
}

// stored returns the server's version of an object.
func stored[T client.Object](t *testing.T, c client.Client, obj T) T {
	t.Helper()
	out := obj.DeepCopyObject().(T)
	require.NoError(t, c.Get(t.Context(), client.ObjectKeyFromObject(obj), out))
	return out
}

func exists(t *testing.T, c client.Client, obj client.Object) bool {
	t.Helper()
	err := c.Get(t.Context(), client.ObjectKeyFromObject(obj), obj.DeepCopyObject().(client.Object))
	require.NoError(t, client.IgnoreNotFound(err))
	return err == nil
}
