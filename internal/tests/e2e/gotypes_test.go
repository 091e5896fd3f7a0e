package e2e_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// TestGoTypesOfOthers uses a kind with a Go type other than the server's: a struct for a CRD's kind, and a map for a struct. The behavior
// is the same as over the network.
func TestGoTypesOfOthers(t *testing.T) {
	type spec struct {
		Size int `json:"size"`
	}
	type status struct {
		Seen int `json:"seen,omitempty"`
	}
	type raft = kind.Object[spec, status]
	rafts := kind.Must(kind.Define[spec, status]("example.com/v1", "Raft"))
	reconciled := make(chan int, 1)
	cluster := start(t, keelson.Config{Kinds: []*kind.Kind{crews().Kind()}, Controllers: []func(*controller.Manager) error{func(m *controller.Manager) error {
		all := controller.InformerFor(m, rafts)
		_, err := controller.New(m, "rafts", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
			r, ok := all.Get(key.Namespace, key.Name)
			if !ok || r.Status.Seen == r.Spec.Size {
				return controller.Result{}, nil
			}
			_, err := client.For(m.Client(), rafts).MutateStatus(ctx, key.Namespace, key.Name, func(now *raft) error {
				now.Status.Seen = now.Spec.Size
				return nil
			})
			if err == nil {
				reconciled <- r.Spec.Size
			}
			return controller.Result{}, err
		}), controller.Config{}, controller.For(rafts))
		return err
	}}})
	_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: rafts.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: rafts, singular: raft, kind: Raft, listKind: RaftList}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {size: {type: integer, maximum: 9}}}
          status: {type: object, properties: {seen: {type: integer}}}
---
apiVersion: example.com/v1
kind: Raft
metadata: {name: a, namespace: default}
spec: {size: 3}`))
	require.NoError(t, err)
	require.Equal(t, 3, <-reconciled)

	typed := client.For(cluster.Client(), rafts)
	made := rafts.New()
	made.Namespace, made.Name, made.Spec.Size = "default", "b", 4
	made, err = typed.Create(t.Context(), made)
	require.NoError(t, err)
	require.Equal(t, 4, made.Spec.Size)
	require.Equal(t, 4, <-reconciled)
	page, err := typed.List(t.Context(), client.InNamespace("default"))
	require.NoError(t, err)
	require.Len(t, page.Items, 2)
	_, err = typed.Mutate(t.Context(), "default", "b", func(r *raft) error { r.Spec.Size = 10; return nil })
	require.ErrorContains(t, err, "spec.size")
	history, err := typed.History(t.Context(), "default", "b")
	require.NoError(t, err)
	require.IsType(t, made, history[0].Object)

	crew := crews().New()
	crew.Namespace, crew.Name, crew.Spec.Size = "default", "c", 5
	_, err = client.For(cluster.Client(), crews()).Create(t.Context(), crew)
	require.NoError(t, err)
	maps, err := kind.Dynamic(kind.Kind{Group: "games.example.com", Version: "v1", Name: "Crew", Namespaced: true})
	require.NoError(t, err)
	changed, err := client.For(cluster.Client(), maps).Mutate(t.Context(), "default", "c", func(u *unstructured.Unstructured) error {
		return unstructured.SetNestedField(u.Object, int64(6), "spec", "size")
	})
	require.NoError(t, err)
	require.Equal(t, "Crew", changed.GetKind())
	now, err := client.For(cluster.Client(), crews()).Get(t.Context(), "default", "c")
	require.NoError(t, err)
	require.Equal(t, 6, now.Spec.Size)
}

// TestApplyNamesARefusedDefinition applies a CRD with the name of one of the application's own kinds.
func TestApplyNamesARefusedDefinition(t *testing.T) {
	cluster := start(t, keelson.Config{Kinds: []*kind.Kind{crews().Kind()}})
	_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: crews.games.example.com}
spec:
  group: games.example.com
  scope: Namespaced
  names: {plural: crews, singular: crew, kind: Crew, listKind: CrewList}
  versions: [{name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
apiVersion: games.example.com/v2
kind: Crew
metadata: {name: a}`))
	require.ErrorContains(t, err, "its definition crews.games.example.com is not accepted: ")
	require.ErrorContains(t, err, "served by the program itself")
}
