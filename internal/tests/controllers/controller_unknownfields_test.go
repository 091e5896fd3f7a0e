package controllers_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// olderCounters is Counter with a Go type that lacks the field note.
var olderCounters = kind.Must(kind.Define[olderTally, olderTally]("example.com/v1", "Counter"))

type (
	olderTally struct {
		Count int `json:"count,omitempty"`
	}
	olderCounter = kind.Object[olderTally, olderTally]
)

func noteCounter(cp *controllertest.ControlPlane, note string) error {
	_, err := cp.Client.Do(cp.Context(), &client.Request{
		Verb: client.Patch, Kind: counters.Kind(), Subresource: "status", Namespace: "default", Name: "a",
		PatchType: types.MergePatchType, PatchData: []byte(`{"status":{"note":"` + note + `"}}`),
	})
	return err
}

func TestDefineKeepsUnknownFields(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		cp.Apply(oneCounter)
		require.NoError(t, noteCounter(cp, "first"))
		d := controller.Define(olderCounters, func(_ context.Context, _ client.Client, c *olderCounter) (controller.Result, error) {
			c.Status.Count = 1
			return controller.Result{}, nil
		})
		d.Finalizer = "example.com/count"
		d.Cleanup = func(_ context.Context, _ client.Client, c *olderCounter) error {
			c.Status.Count = 2
			return controller.Terminal(errors.New("still in use"))
		}
		require.NoError(t, d.Register(cp.Manager))
		cp.Start()
		require.Equal(t, tally{Count: 1, Note: "first"}, counterAfterAMinute(cp).Status)
		controllertest.Delete(cp, counters, "default", "a")
		require.Equal(t, tally{Count: 2, Note: "first"}, counterAfterAMinute(cp).Status)
	})
}

func TestDefineKeepsAnUnknownFieldThatChangesDuringAReconcile(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		cp.Apply(oneCounter)
		require.NoError(t, noteCounter(cp, "first"))
		slow := func(_ context.Context, _ client.Client, c *olderCounter) (controller.Result, error) {
			time.Sleep(10 * time.Second)
			c.Status.Count = 1
			return controller.Result{}, nil
		}
		require.NoError(t, controller.Define(olderCounters, slow).Register(cp.Manager))
		cp.Start()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		require.NoError(t, noteCounter(cp, "second"))
		require.Equal(t, tally{Count: 1, Note: "second"}, counterAfterAMinute(cp).Status)
	})
}
