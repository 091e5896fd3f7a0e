package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// patchEcho fails each request with its patch as the error.
type patchEcho struct{ client.Client }

func (patchEcho) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	return nil, errors.New(string(req.PatchData))
}

func TestApplyWithZero(t *testing.T) {
	type spec struct {
		Copies int      `json:"copies"`
		Size   int      `json:"size,omitempty"`
		Hosts  []string `json:"hosts,omitempty"`
		Plan   *struct {
			Paused bool `json:"paused,omitempty"`
		} `json:"plan,omitempty"`
	}
	type status struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
	backups := kind.Must(kind.Define[spec, status]("example.com/v1", "Backup"))
	c, b := client.For(patchEcho{}, backups), backups.New()
	b.Name, b.Spec.Size, b.Status.Conditions = "b", 3, []metav1.Condition{{Type: "Ready"}}
	const head = `{"apiVersion": "example.com/v1", "kind": "Backup", "metadata": {"name": "b"}, `

	_, err := c.Apply(t.Context(), b, client.WithZero("spec.copies", "spec.size", "spec.hosts", "spec.plan.paused"))
	require.JSONEq(t, head+`"spec": {"copies": 0, "size": 3, "hosts": [], "plan": {"paused": false}}}`, err.Error())
	_, err = c.ApplyStatus(t.Context(), b)
	require.JSONEq(t, head+`"status": {"conditions": [{"type": "Ready", "message": ""}]}}`, err.Error())
	for path, want := range map[string]string{"spec.copis": `no field "copis"`, "spec.size.x": "not a struct", "status.conditions": "are for ApplyStatus"} {
		_, err = c.Apply(t.Context(), b, client.WithZero(path))
		require.ErrorContains(t, err, want)
	}
}

func TestApplyRejectsAnAmbiguousZero(t *testing.T) {
	type pool struct {
		Name string `json:"name"`
		Size int    `json:"size"`
	}
	type spec struct {
		Workers int             `json:"workers"`
		Paused  bool            `json:"paused"`
		Period  metav1.Duration `json:"period"`
		Keyed   []pool          `json:"keyed" listMapKeys:"name"`
		Named   map[string]pool `json:"named"`

		Atomic   []pool           `json:"atomic"`
		Optional int              `json:"optional,omitempty"`
		Pointer  *int             `json:"pointer"`
		Absent   pool             `json:"absent,omitzero"`
		Since    metav1.Time      `json:"since"`
		Upstream corev1.Container `json:"upstream"`
	}
	queues := kind.Must(kind.Define[spec, pool]("example.com/v1", "Queue"))
	c, q := client.For(patchEcho{}, queues), queues.New()
	q.Name = "q"
	q.Spec = spec{Keyed: []pool{{Name: "a"}, {Name: "b"}}, Named: map[string]pool{"c": {Name: "c"}}, Atomic: []pool{{Name: "d"}}}

	_, err := c.Apply(t.Context(), q)
	require.ErrorContains(t, err, `client.WithZero("spec.keyed.size", "spec.named.size", "spec.paused", "spec.period", "spec.workers");`)
	_, err = c.ApplyStatus(t.Context(), q)
	require.ErrorContains(t, err, `client.WithZero("status.name", "status.size");`)

	_, err = c.Apply(t.Context(), q, client.WithZero("spec.keyed.size", "spec.named.size", "spec.paused", "spec.period", "spec.workers"))
	require.JSONEq(t, `{"apiVersion": "example.com/v1", "kind": "Queue", "metadata": {"name": "q"}, "spec": {
		"workers": 0, "paused": false, "period": "0s", "keyed": [{"name": "a", "size": 0}, {"name": "b", "size": 0}],
		"named": {"c": {"name": "c", "size": 0}}, "atomic": [{"name": "d", "size": 0}]}}`, err.Error())
}
