package controllertest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func TestFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		var mended atomic.Bool
		cp.Deploy(func(m *controller.Manager) error {
			_, err := controller.New(m, "maps", controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
				if mended.Load() {
					return controller.Result{}, nil
				}
				return controller.Result{}, errors.New("no route")
			}), controller.Config{}, controller.For(kind.ConfigMap))
			return err
		})
		cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`)
		time.Sleep(time.Hour)
		cp.Idle()
		require.EqualError(t, cp.Failing(), "controller maps default/a has failed 27 times in a row: no route")
		mended.Store(true)
		time.Sleep(time.Hour)
		require.NoError(t, cp.Failing())
	})
}

func TestFaultThatCannotMatch(t *testing.T) {
	for want, fault := range map[string]controllertest.Fault{
		`Verb is "Update"`:        {Verb: "Update"},
		"Node is cluster-scoped":  {Kind: kind.Node.Kind(), Namespace: "default"},
		`Subresource is "Status"`: {Subresource: "Status"},
		`Name is "default/a"`:     {Name: "default/a"},
	} {
		var faults controllertest.Faults
		faults.Inject(controllertest.Fault{Verb: client.Update, Kind: kind.Pod.Kind(), Subresource: "status", Namespace: "default", Name: "a"})
		require.NoError(t, faults.Err())
		faults.Inject(fault)
		require.ErrorContains(t, faults.Err(), want)
	}
}

// TestIdleWaitsForScheduler lets the scheduler give work to the manager, which runs the node agent.
func TestIdleWaitsForScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		controllertest.AddNodeAgent(cp, controllertest.NodeAgent{})
		placing, err := scheduler.New(cp.Server.Client(authn.System("scheduler")), plugins.Default(), scheduler.Config{})
		require.NoError(t, err)
		cp.Start()
		cp.Run(placing)
		for i := range 30 {
			name := fmt.Sprint("pod-", i)
			cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `}, spec: {containers: [{name: c, image: c}]}}`)
			if i == 0 {
				cp.Idle()
				require.Equal(t, corev1.PodReasonUnschedulable, controllertest.Get(cp, kind.Pod, "default", name).Status.Conditions[0].Reason)
				cp.Apply(`{apiVersion: v1, kind: Node, metadata: {name: node}, status: {allocatable: {cpu: "4", memory: 8Gi, pods: "110"}}}`)
			}
			cp.Idle()
			require.Equal(t, corev1.PodRunning, controllertest.Get(cp, kind.Pod, "default", name).Status.Phase)
		}
	})
}
