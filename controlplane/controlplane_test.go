package controlplane_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type taskSpec struct {
	Worker string `json:"worker,omitempty"`
	Size   int    `json:"size,omitempty"`
}

type task = kind.Object[taskSpec, struct{}]

var (
	tasks   = kind.Must(kind.Define[taskSpec, struct{}]("example.com/v1", "Task"))
	workers = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Worker")).ClusterScoped()
)

func ExampleControlPlane() {
	cp, err := controlplane.New(controlplane.Config{Kinds: []*kind.Kind{tasks.Kind()}})
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- cp.Run(ctx) }()
	fmt.Println(cp.Ready(ctx))
	for _, k := range cp.Kinds().Resources() {
		fmt.Println(k)
	}
	stop()
	fmt.Println(<-stopped)
	// Output:
	// <nil>
	// namespaces
	// events
	// leases.coordination.k8s.io
	// roles.rbac.authorization.k8s.io
	// rolebindings.rbac.authorization.k8s.io
	// clusterroles.rbac.authorization.k8s.io
	// clusterrolebindings.rbac.authorization.k8s.io
	// tasks.example.com
	// <nil>
}

func TestOwnKindsGetNamespacesAndGarbageCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, warnings := observer.New(zap.WarnLevel)
		cp, err := controlplane.New(controlplane.Config{Kinds: []*kind.Kind{tasks.Kind()}, Listener: memnet.Listen("api"), Logger: zap.New(logs)})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- cp.Run(ctx) }()
		defer func() { stop(); require.NoError(t, <-stopped) }()
		all, namespaces := client.For(cp.Client(), tasks), client.For(cp.Client(), kind.Namespace)
		create := func(name string, owner *task) (*task, error) {
			obj := &task{ObjectMeta: metav1.ObjectMeta{Namespace: "team", Name: name}}
			if owner != nil {
				controller.SetOwner(owner, obj, tasks.Kind())
			}
			return all.Create(ctx, obj)
		}
		_, err = create("early", nil)
		require.True(t, apierrors.IsNotFound(err), "%v", err)
		team := kind.Namespace.New()
		team.Name = "team"
		_, err = namespaces.Create(ctx, team)
		require.NoError(t, err)
		owner, err := create("owner", nil)
		require.NoError(t, err)
		for name, owner := range map[string]*task{"dependent": owner, "other": nil} {
			_, err = create(name, owner)
			require.NoError(t, err)
		}
		left := func() int {
			<-time.After(time.Minute)
			page, err := all.List(ctx)
			require.NoError(t, err)
			return len(page.Items)
		}
		require.NoError(t, all.Delete(ctx, "team", "owner"))
		require.Equal(t, 1, left())
		require.NoError(t, namespaces.Delete(ctx, "", "team"))
		require.Zero(t, left())
		_, err = namespaces.Get(ctx, "", "team")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
		require.NoError(t, cp.Health())
		require.Empty(t, warnings.All())
		_, err = cp.AgentToken(ctx, nil, time.Hour)
		require.ErrorContains(t, err, "is not the Kind of one of Config.Agents")
	})
}

func TestNewReportsMistakes(t *testing.T) {
	for want, change := range map[string]func(*controlplane.Config, *controlplane.Agents){
		`APIs[0]: unknown group or resource "pods"`:  func(c *controlplane.Config, _ *controlplane.Agents) { c.APIs = []string{"pods"} },
		`APIs[0]: "-endpoints" removes from nothing`: func(c *controlplane.Config, _ *controlplane.Agents) { c.APIs = []string{"-endpoints"} },
		`BuiltinControllers[0]: "-garbage" removes`:  func(c *controlplane.Config, _ *controlplane.Agents) { c.BuiltinControllers = []string{"-garbage"} },
		"but Agents needs secrets":                   func(c *controlplane.Config, _ *controlplane.Agents) { c.APIs = []string{"-secrets"} },
		"Agents needs certificate in BuiltinControllers": func(c *controlplane.Config, _ *controlplane.Agents) {
			c.BuiltinControllers = []string{"garbage"}
		},
		"Scheduler.Workload: required": func(c *controlplane.Config, _ *controlplane.Agents) {
			c.Stages = []scheduler.Plugin{plugins.ImageLocality{}}
		},
		"set Listen or Listener":                func(c *controlplane.Config, _ *controlplane.Agents) { c.Listen = "" },
		"list each kind once":                   func(c *controlplane.Config, a *controlplane.Agents) { c.Agents = append(c.Agents, *a) },
		"Agents[0]: Kind: required":             func(_ *controlplane.Config, a *controlplane.Agents) { a.Kind = nil },
		"Units: Pod of v1 is not in":            func(_ *controlplane.Config, a *controlplane.Agents) { a.Units = kind.Pod.Kind() },
		"tasks.example.com is namespaced":       func(_ *controlplane.Config, a *controlplane.Agents) { a.Kind = tasks.Kind() },
		"want a whole number of seconds":        func(_ *controlplane.Config, a *controlplane.Agents) { a.Timeout = 40 },
		`no field with the JSON name "machine"`: func(_ *controlplane.Config, a *controlplane.Agents) { a.Field = "spec.machine" },
		"want a string":                         func(_ *controlplane.Config, a *controlplane.Agents) { a.Field = "spec.size" },
		"want only structs":                     func(_ *controlplane.Config, a *controlplane.Agents) { a.Field = "spec.size.x" },
		"outside status and metadata":           func(_ *controlplane.Config, a *controlplane.Agents) { a.Field = "" },
		`serves the subresource "status"`:       func(_ *controlplane.Config, a *controlplane.Agents) { a.Subresources = []string{"status"} },
	} {
		cfg := controlplane.Config{
			Listen: "127.0.0.1:0", Kinds: []*kind.Kind{tasks.Kind(), workers.Kind()},
			Agents: []controlplane.Agents{{Kind: workers.Kind(), Units: tasks.Kind(), Field: "spec.worker"}},
		}
		_, err := controlplane.New(cfg)
		require.NoError(t, err)
		change(&cfg, &cfg.Agents[0])
		_, err = controlplane.New(cfg)
		require.ErrorContains(t, err, want)
	}
}

// TestDefaultPluginsNeedNoPodKinds runs a scheduler of the application's own, whose volume and device plugins must not wait
// for kinds that are not served.
func TestDefaultPluginsNeedNoPodKinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, err := controlplane.New(controlplane.Config{Kinds: []*kind.Kind{tasks.Kind(), workers.Kind()}})
		require.NoError(t, err)
		s, err := scheduler.New(cp.Client(), plugins.Default(), scheduler.Config{Workload: scheduler.Place(tasks, workers,
			func(*task) *corev1.Pod { return &corev1.Pod{} },
			func(*kind.Object[struct{}, struct{}]) *corev1.Node { return &corev1.Node{} },
			func(context.Context, client.Client, *task, string) error { return nil })})
		require.NoError(t, err)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		stopped := make(chan error, 2)
		go func() { stopped <- cp.Run(ctx) }()
		go func() { stopped <- s.Run(ctx) }()
		defer func() { stop(); require.NoError(t, errors.Join(<-stopped, <-stopped)) }()
		require.NoError(t, s.Ready(ctx))
		why, err := s.Explain(tasks.New())
		require.NoError(t, err)
		require.Equal(t, "no workers are available to schedule tasks: there are none", why.Message)
	})
}
