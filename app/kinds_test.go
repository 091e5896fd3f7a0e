package app_test

import (
	"context"
	"flag"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
)

type (
	taskSpec struct {
		Script string `json:"script" minLength:"1"`
		CPUs   int64  `json:"cpus,omitempty" minimum:"1" default:"1"`
	}
	hostStatus struct {
		CPUs int64 `json:"cpus"`
	}
	siteStatus struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}

	task    = kind.Object[taskSpec, agent.UnitStatus]
	taskSet = agent.Set[taskSpec]
	host    = kind.Object[struct{}, hostStatus]
	site    = kind.Object[taskSpec, siteStatus]
)

var (
	tasks    = kind.Must(kind.Define[taskSpec, agent.UnitStatus]("example.com/v1", "Task"))
	builds   = kind.Must(kind.Define[taskSpec, agent.UnitStatus]("example.com/v1", "Build"))
	taskSets = kind.Must(agent.DefineSet[taskSpec](tasks.Kind(), "TaskSet"))
	hosts    = kind.Must(kind.Define[struct{}, hostStatus]("example.com/v1", "Host")).ClusterScoped()
	builders = kind.Must(kind.Define[struct{}, hostStatus]("example.com/v1", "Builder")).ClusterScoped()
	sites    = kind.Must(kind.Define[taskSpec, siteStatus]("example.com/v1", "Site"))

	hostsPart = app.Agents(hosts).WithOffer(offer).WithFlags(cpuFlag)
	tasksPart = app.Units(tasks).WithNeeds(needs).WithSets(taskSets)
)

func cpuFlag(f *flag.FlagSet, h *host) { f.Int64Var(&h.Status.CPUs, "cpus", 2, "CPUs to offer") }

func offer(h *host) agent.Offer { return agent.Offer{Resources: agent.Resources{"cpu": h.Status.CPUs}} }

func needs(t *task) agent.Needs { return agent.Needs{Resources: agent.Resources{"cpu": t.Spec.CPUs}} }

func succeed(context.Context, *agent.Task[*task]) error { return nil }

func serve(ctx context.Context, _ *agent.Task[*task]) error {
	<-ctx.Done()
	return nil
}

func doNothing[T kind.Instance](context.Context, client.Client, T) (controller.Result, error) {
	return controller.Result{}, nil
}

func create[S any](t *testing.T, c client.Client, k kind.Type[*kind.Object[taskSpec, S]], name string, spec taskSpec) error {
	obj := k.New()
	obj.Namespace, obj.Name, obj.Spec = "default", name, spec
	_, err := client.For(c, k).Create(t.Context(), obj)
	return err
}

// runToEnd creates a unit, and returns it once it has ended.
func runToEnd(t *testing.T, fleet *agenttest.Fleet, k kind.Type[*task], name string, cpus int64) *task {
	t.Helper()
	require.NoError(t, create(t, fleet.Client(), k, name, taskSpec{Script: "make", CPUs: cpus}))
	return agenttest.WaitFor(fleet, k, "default", name, func(u *task) bool { return u.Status.Ended() })
}
