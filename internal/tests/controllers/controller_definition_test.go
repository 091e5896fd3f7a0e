package controllers_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

type (
	tally struct {
		Count int    `json:"count,omitempty"`
		Note  string `json:"note,omitempty"`
	}
	counter = kind.Object[tally, tally]
)

var counters = kind.Must(kind.Define[tally, tally]("example.com/v1", "Counter"))

const oneCounter = `{apiVersion: example.com/v1, kind: Counter, metadata: {name: a, labels: {team: red}}}`

func countCalls(_ context.Context, _ client.Client, c *counter) (controller.Result, error) {
	c.Status.Count++
	return controller.Result{}, nil
}

// withCounters runs a test with current caches, and with caches that lag.
func withCounters(t *testing.T, test func(*testing.T, *controllertest.ControlPlane)) {
	for name, opts := range map[string][]controllertest.Option{"local": nil, "remote": {controllertest.Remote(time.Second)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, controllertest.New(t, append(opts, controllertest.Kinds(counters.Kind()))...))
			})
		})
	}
}

func counterAfterAMinute(cp *controllertest.ControlPlane) *counter {
	time.Sleep(time.Minute)
	synctest.Wait()
	return controllertest.Get(cp, counters, "default", "a")
}

func TestDefineOutcomes(t *testing.T) {
	failure := errors.New("no network")
	for name, tc := range map[string]struct {
		result       controller.Result
		err          error
		fault        controllertest.Fault
		calls, count int
	}{
		"success":      {calls: 1, count: 1},
		"requeue":      {result: controller.Result{RequeueAfter: 25 * time.Second}, calls: 3, count: 3},
		"backoff":      {err: failure, calls: 14, count: 14},
		"terminal":     {err: controller.Terminal(failure), calls: 1, count: 1},
		"failed write": {err: controller.Terminal(failure), fault: controllertest.Fault{Err: failure, Count: 2}, calls: 3, count: 1},
		"conflicts":    {fault: controllertest.Fault{Conflict: true, Count: 7}, calls: 2, count: 1},
	} {
		t.Run(name, func(t *testing.T) {
			withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
				if tc.fault.Subresource = "status"; tc.fault.Count > 0 {
					cp.Faults.Inject(tc.fault)
				}
				var calls atomic.Int32
				cp.Deploy(controller.Define(counters, func(_ context.Context, _ client.Client, c *counter) (controller.Result, error) {
					calls.Add(1)
					c.Status.Count++
					return tc.result, tc.err
				}).Register)
				cp.Apply(oneCounter)
				require.Equal(t, tc.count, counterAfterAMinute(cp).Status.Count)
				require.EqualValues(t, tc.calls, calls.Load())
			})
		})
	}
}

func TestDefineTriggers(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		cp.Deploy(controller.Define(counters, countCalls, controller.Owns(kind.ConfigMap, counters)).Register)
		cp.Apply(oneCounter)
		owned := settings("owned", "1")
		controller.SetOwner(counterAfterAMinute(cp), owned, counters.Kind())
		controllertest.Create(cp, kind.ConfigMap, owned)
		require.Equal(t, 2, counterAfterAMinute(cp).Status.Count)
		controllertest.MutateStatus(cp, counters, "default", "a", func(c *counter) { c.Status.Note = "theirs" })
		require.Equal(t, tally{3, "theirs"}, counterAfterAMinute(cp).Status)
		controllertest.Mutate(cp, counters, "default", "a", func(c *counter) { c.Finalizers = []string{"example.com/theirs"} })
		require.Equal(t, 4, counterAfterAMinute(cp).Status.Count)
		controllertest.Delete(cp, counters, "default", "a")
		require.Equal(t, 4, counterAfterAMinute(cp).Status.Count)
	})
}

func TestDefineWithAConcurrentWriter(t *testing.T) {
	for name, tc := range map[string]struct {
		write func(*controllertest.ControlPlane)
		want  tally
	}{
		"spec": {func(cp *controllertest.ControlPlane) {
			controllertest.Mutate(cp, counters, "default", "a", func(c *counter) { c.Spec.Count++ })
		}, tally{Count: 2}},
		"status": {func(cp *controllertest.ControlPlane) {
			controllertest.MutateStatus(cp, counters, "default", "a", func(c *counter) { c.Status = tally{10, "theirs"} })
		}, tally{11, "theirs"}},
		"replacement": {func(cp *controllertest.ControlPlane) {
			controllertest.Delete(cp, counters, "default", "a")
			cp.Apply(oneCounter)
		}, tally{Count: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
				cp.Faults.Inject(controllertest.Fault{Subresource: "status", Count: 1, Delay: 20 * time.Second})
				cp.Deploy(controller.Define(counters, countCalls).Register)
				cp.Apply(oneCounter)
				time.Sleep(10 * time.Second)
				tc.write(cp)
				require.Equal(t, tc.want, counterAfterAMinute(cp).Status)
			})
		})
	}
}

// slowStatus delays the responses to status writes, so that later events overtake them.
type slowStatus struct{ client.Client }

func (s slowStatus) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Subresource == "status" {
		defer time.Sleep(20 * time.Second)
	}
	return s.Client.Do(ctx, req)
}

func TestDefineSeesAChangeDuringItsWrite(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		m, err := controller.NewManager(slowStatus{cp.Manager.Client()}, controller.ManagerConfig{})
		require.NoError(t, err)
		require.NoError(t, controller.Define(counters, countCalls).Register(m))
		cp.Run(m)
		cp.Apply(oneCounter)
		time.Sleep(10 * time.Second)
		controllertest.MutateStatus(cp, counters, "default", "a", func(c *counter) { c.Status.Count = 10 })
		require.Equal(t, 11, counterAfterAMinute(cp).Status.Count)
	})
}

func TestDefineWritesOnlyChanges(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		writes := cp.Faults.Inject(controllertest.Fault{Subresource: "status", Delay: time.Millisecond})
		d := controller.Define(counters, func(ctx context.Context, _ client.Client, c *counter) (controller.Result, error) {
			<-ctx.Done()
			c.Status.Note = "timed out"
			return controller.Result{}, ctx.Err()
		})
		d.Config.Timeout = time.Second
		cp.Deploy(d.Register)
		cp.Apply(oneCounter)
		require.Equal(t, "timed out", counterAfterAMinute(cp).Status.Note)
		require.Equal(t, 1, writes.Hits())
	})
}

func TestDefineCleanup(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		d := controller.Define(counters, countCalls)
		d.Finalizer = "example.com/storage"
		d.Cleanup = func(_ context.Context, _ client.Client, c *counter) error {
			if c.Spec.Note == "" {
				c.Status.Note = "in use"
				return errors.New("in use")
			}
			return nil
		}
		cp.Deploy(d.Register)
		cp.Apply(oneCounter)
		require.Equal(t, []string{d.Finalizer}, counterAfterAMinute(cp).Finalizers)
		controllertest.Delete(cp, counters, "default", "a")
		require.Equal(t, tally{1, "in use"}, counterAfterAMinute(cp).Status)
		controllertest.Mutate(cp, counters, "default", "a", func(c *counter) { c.Spec.Note = "free" })
		controllertest.WaitGone(cp, counters, "default", "a")
	})
}

func TestDefineReportsMistakes(t *testing.T) {
	withoutStatus := kind.Must(kind.Describe[*counter](kind.Kind{Group: "example.com", Version: "v1", Name: "Counter", Namespaced: true}))
	for mistake, want := range map[string]string{
		"spec": "more than the status", "label": "more than the status", "finalize": "Definition.Finalizer", "status": "status subresource",
	} {
		synctest.Test(t, func(t *testing.T) {
			cp := controllertest.New(t, controllertest.Kinds(withoutStatus.Kind()))
			cp.Deploy(controller.Define(counters, func(ctx context.Context, api client.Client, c *counter) (_ controller.Result, err error) {
				switch mistake {
				case "spec":
					c.Spec.Count++
				case "label":
					c.Labels["team"] = "blue"
				case "finalize":
					_, err = controller.Finalize(ctx, client.For(api, counters), c, "example.com/storage", nil)
				case "status":
					c.Status.Count++
				}
				return controller.Result{}, err
			}).Register)
			created := counters.Kind().Copy(cp.Apply(oneCounter)[0])
			require.True(t, kind.Same(created, counterAfterAMinute(cp)), mistake)
			require.ErrorContains(t, cp.Failing(), want)
		})
	}

	m := controllertest.New(t).Manager
	require.ErrorContains(t, controller.Definition[*counter]{}.Register(m), "the result of Define")
	require.ErrorContains(t, controller.Define(counters, countCalls, controller.For(counters)).Register(m), "no For source")
	d := controller.Define(counters, countCalls)
	d.Finalizer = "storage"
	require.ErrorContains(t, d.Register(m), "both Finalizer and Cleanup")
	d.Cleanup = func(context.Context, client.Client, *counter) error { return nil }
	require.ErrorContains(t, d.Register(m), "a name with a domain")
}

// Neither the owner nor the Secret in the middle has a controller, no reference is a controlling one, and they form a cycle.
func TestExplainFollowsAnyDependent(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		controller.InformerFor(cp.Manager, kind.Secret)
		controller.InformerFor(cp.Manager, kind.Pod)
		controller.InformerFor(cp.Manager, counters)
		wait := func(context.Context, client.Client, *corev1.ConfigMap) (controller.Result, error) {
			return controller.Result{Message: "waiting"}, nil
		}
		require.NoError(t, controller.Define(kind.ConfigMap, wait).Register(cp.Manager))
		cp.Start()
		objects := cp.Apply(oneCounter + `
---
{apiVersion: v1, kind: Secret, metadata: {name: a}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
---
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: c, image: i}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: unrelated}}`)
		kinds := []*kind.Kind{counters.Kind(), kind.Secret.Kind(), kind.ConfigMap.Kind(), kind.Pod.Kind()}
		for i, owner := range []int{2, 0, 1, 0} {
			ref := metav1.OwnerReference{APIVersion: kinds[owner].APIVersion(), Kind: kinds[owner].Name, Name: "a", UID: objects[owner].GetUID()}
			controllertest.Mutate(cp, kind.Untyped(kinds[i]), "default", "a", func(obj kind.Instance) {
				obj.SetOwnerReferences([]metav1.OwnerReference{ref})
			})
		}
		var got []string
		for _, a := range cp.Manager.Explain(counterAfterAMinute(cp)) {
			got = append(got, a.Controller+" "+a.Kind+" "+a.Object.Name)
		}
		require.Equal(t, []string{"scheduler Pod a", "configmaps ConfigMap a"}, got)
	})
}

func TestDefineUnderExplore(t *testing.T) {
	testenv.Long(t)
	mirror := func(ctx context.Context, api client.Client, c *counter) (controller.Result, error) {
		_, err := client.For(api, kind.ConfigMap).CreateOrUpdate(ctx, c.Namespace, c.Name, func(m *corev1.ConfigMap) error {
			m.Data = map[string]string{"note": c.Spec.Note}
			return controller.Own(c, m, counters.Kind())
		})
		if err == nil {
			c.Status = c.Spec
		}
		return controller.Result{}, err
	}
	d := controller.Define(counters, mirror, controller.Owns(kind.ConfigMap, counters))
	d.Finalizer, d.Cleanup = "example.com/mirror", func(context.Context, client.Client, *counter) error { return nil }
	controllertest.Explore(t, func(t *controllertest.T) {
		cp := controllertest.New(t, controllertest.Kinds(counters.Kind()))
		cp.Deploy(d.Register)
		t.Step("create", func() { cp.Apply(oneCounter) })
		t.Step("edit", func() { controllertest.Mutate(cp, counters, "default", "a", func(c *counter) { c.Spec.Note = "new" }) })
		require.Equal(t, "new", controllertest.Get(cp, counters, "default", "a").Status.Note)
	})
}

func TestCleanupWaitsWithoutFailing(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		var calls atomic.Int32
		d := controller.Define(counters, countCalls)
		d.Finalizer = "example.com/storage"
		d.Cleanup = func(_ context.Context, _ client.Client, c *counter) error {
			if calls.Add(1); c.Spec.Note == "" {
				c.Status.Note = "in use"
				return controller.InProgress(controller.Result{Message: "its disk is in use", RequeueAfter: 25 * time.Second})
			}
			return nil
		}
		cp.Apply(oneCounter)
		stop, logs := runUntilStopped(t, cp.Client, d)
		time.Sleep(time.Minute)
		controllertest.Delete(cp, counters, "default", "a")
		require.Equal(t, "in use", counterAfterAMinute(cp).Status.Note)
		require.EqualValues(t, 3, calls.Load())

		controllertest.Mutate(cp, counters, "default", "a", func(c *counter) { c.Spec.Note = "free" })
		controllertest.WaitGone(cp, counters, "default", "a")
		require.NoError(t, stop())
		require.Empty(t, logs.All())
	})
}
