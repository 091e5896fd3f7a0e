package client_test

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// sent keeps the last request's patch, and answers nothing of use.
type sent struct {
	client.Client
	patch string
}

func (s *sent) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	s.patch = string(req.PatchData)
	return nil, context.Canceled
}

func TestConfiguration(t *testing.T) {
	var request sent
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "a", Name: "b", UID: "u", ResourceVersion: "7", Generation: 3, CreationTimestamp: metav1.Unix(9, 0),
			Labels: map[string]string{"x": ""}, ManagedFields: []metav1.ManagedFieldsEntry{{Manager: "m"}},
		},
		Spec: corev1.PodSpec{
			SecurityContext: &corev1.PodSecurityContext{}, TerminationGracePeriodSeconds: new(int64(0)),
			Containers: []corev1.Container{{
				Name:          "c",
				Resources:     corev1.ResourceRequirements{Requests: corev1.ResourceList{"cpu": resource.MustParse("1")}},
				Ports:         []corev1.ContainerPort{{ContainerPort: 80}},
				LivenessProbe: &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Port: intstr.FromString("http")}}},
			}},
			Volumes: []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}},
		},
		Status: corev1.PodStatus{Phase: corev1.PodRunning},
	}
	pods := client.For(&request, kind.Pod)
	_, err := pods.Apply(t.Context(), pod)
	require.ErrorIs(t, err, context.Canceled)
	require.JSONEq(t, `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"b","namespace":"a","uid":"u","resourceVersion":"7","labels":{"x":""}},"spec":{
		"securityContext":{},"terminationGracePeriodSeconds":0,"volumes":[{"name":"v","emptyDir":{}}],
		"containers":[{"name":"c","resources":{"requests":{"cpu":"1"}},"ports":[{"containerPort":80}],"livenessProbe":{"httpGet":{"port":"http"}}}]}}`, request.patch)
	_, err = pods.ApplyStatus(t.Context(), pod)
	require.ErrorIs(t, err, context.Canceled)
	require.JSONEq(t, `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"b","namespace":"a","uid":"u","resourceVersion":"7"},"status":{"phase":"Running"}}`, request.patch)

	things := kind.Must(kind.Dynamic(kind.Kind{Group: "example.com", Version: "v1", Name: "Thing", Namespaced: true}))
	thing := &unstructured.Unstructured{Object: map[string]any{
		"metadata": map[string]any{"name": "b", "generation": int64(3)}, "spec": map[string]any{"size": int64(0)}, "status": map[string]any{},
	}}
	_, err = client.For(&request, things).Apply(t.Context(), thing)
	require.ErrorIs(t, err, context.Canceled)
	require.JSONEq(t, `{"apiVersion":"example.com/v1","kind":"Thing","metadata":{"name":"b"},"spec":{"size":0}}`, request.patch)
}

type shipBase struct {
	Name string `json:"name"`
}

type shipSpec struct {
	*shipBase
	Address netip.Addr         `json:"address"`
	Gone    netip.Addr         `json:"gone,omitzero"`
	Crew    int                `json:"crew,string"`
	Ports   map[int]netip.Addr `json:"ports"`
	Since   time.Time          `json:"since,string"` //nolint:staticcheck // encoding/json ignores the option, and so must we
}

// TestConfigurationOfOwnTypes: what is applied is what a manifest of the object would say.
func TestConfigurationOfOwnTypes(t *testing.T) {
	var request sent
	ships := kind.Must(kind.Define[shipSpec, struct{}]("games.example.com/v1", "Ship"))
	ship := ships.New()
	ship.Name = "a"
	ship.Spec = shipSpec{
		shipBase: &shipBase{"b"}, Address: netip.MustParseAddr("::1"), Crew: 5, Ports: map[int]netip.Addr{80: netip.MustParseAddr("::2")}, Since: time.Unix(0, 0).UTC(),
	}
	_, err := client.For(&request, ships).Apply(t.Context(), ship)
	require.ErrorIs(t, err, context.Canceled)
	require.JSONEq(t, `{"apiVersion":"games.example.com/v1","kind":"Ship","metadata":{"name":"a"},"spec":{
		"name":"b","address":"::1","crew":"5","ports":{"80":"::2"},"since":"1970-01-01T00:00:00Z"}}`, request.patch)
}
