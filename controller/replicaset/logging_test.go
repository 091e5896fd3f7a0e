package replicaset_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	appsv1 "k8s.io/api/apps/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/replicaset"
)

func TestBuiltinControllerIsNotWarnedOfADelayWithAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		controllertest.AddNodeAgent(cp, controllertest.NodeAgent{})
		core, logs := observer.New(zap.WarnLevel)
		m, err := controller.NewManager(cp.Faults.Wrap(cp.Client), controller.ManagerConfig{Logger: zap.New(core)})
		require.NoError(t, err)
		require.NoError(t, replicaset.New(m, replicaset.Config{}))
		cp.Start()
		cp.Run(m)
		cp.Apply(set)
		settled(cp, 3)
		cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: kind.Pod.Kind(), Err: errors.New("injected"), Count: 2})
		controllertest.Mutate(cp, kind.ReplicaSet, "default", "web", func(rs *appsv1.ReplicaSet) {
			rs.Spec.Replicas, rs.Spec.MinReadySeconds = new(int32(4)), 3600 // the pods become available after a delay
		})
		time.Sleep(time.Second)
		require.NotZero(t, logs.FilterMessage("reconcile failed").Len())
		require.Zero(t, logs.FilterMessageSnippet("RequeueAfter").Len())
	})
}
