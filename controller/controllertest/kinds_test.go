package controllertest_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestTagsApplyToEachVersion(t *testing.T) {
	type spec struct {
		Workers int32 `json:"workers" maximum:"9"`
	}
	type alphaSpec struct {
		Count int32 `json:"count" minimum:"1"`
	}
	type (
		queue      = kind.Object[spec, struct{}]
		alphaQueue = kind.Object[alphaSpec, struct{}]
	)
	queues := kind.Must(kind.Define[spec, struct{}]("example.com/v1", "Queue")).With(kind.Strategy{
		Validate: func(obj, _ kind.Instance) field.ErrorList {
			if obj.(*queue).Spec.Workers == 7 {
				return field.ErrorList{field.Forbidden(field.NewPath("spec", "workers"), "unlucky")}
			}
			return nil
		},
	})
	alpha := kind.Must(kind.Define[alphaSpec, struct{}]("example.com/v1alpha1", "Queue")).Version(kind.Conversions(queues,
		func(a *alphaQueue) (*queue, error) {
			return &queue{ObjectMeta: a.ObjectMeta, Spec: spec{Workers: a.Spec.Count}}, nil
		},
		func(q *queue) (*alphaQueue, error) {
			return &alphaQueue{ObjectMeta: q.ObjectMeta, Spec: alphaSpec{Count: q.Spec.Workers}}, nil
		}))

	for _, listed := range [][]*kind.Kind{{alpha.Kind(), queues.Kind()}, {alpha.Kind()}} {
		synctest.Test(t, func(t *testing.T) {
			cp := controllertest.New(t, controllertest.Kinds(listed...))
			create := func(count int32) error {
				q := alpha.New()
				q.Namespace, q.Name, q.Spec.Count = "default", "a", count
				_, err := client.For(cp.Client, alpha).Create(t.Context(), q)
				return err
			}
			require.ErrorContains(t, create(0), "greater than or equal to 1")
			require.ErrorContains(t, create(100), "less than or equal to 9")
			require.ErrorContains(t, create(7), "unlucky")
			require.NoError(t, create(3))
		})
	}
}
