package controllertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const manifest = `
apiVersion: example.com/v1
kind: Greeting
metadata: {name: one}
spec: {name: world}
`

// Example of a whole test of a controller; see addGreeter.
func TestGreeter(t *testing.T) {
	cp := controllertest.New(t, controllertest.Kinds(greetings.Kind()))
	addGreeter(t, cp.Manager)
	cp.Start()
	cp.Apply(manifest)
	cp.Idle()
	cm := controllertest.Get(cp, kind.ConfigMap, "default", "one")
	require.Equal(t, "hello world", cm.Data["words"])

	controllertest.Delete(cp, kind.ConfigMap, "default", "one") // the controller heals it
	controllertest.WaitFor(cp, kind.ConfigMap, "default", "one", func(now *corev1.ConfigMap) bool { return now.UID != cm.UID })

	controllertest.Mutate(cp, greetings, "default", "one", func(g *greeting) { g.Spec.Name = "moon" })
	controllertest.WaitFor(cp, greetings, "default", "one", func(g *greeting) bool { return g.Status.Words == "hello moon" })
	cp.Idle()
	require.True(t, controllertest.Exists(cp, kind.ConfigMap, "default", "one"))
	require.Len(t, controllertest.List(cp, kind.Event, "default"), 2)
	controllertest.Delete(cp, greetings, "default", "one")
	controllertest.WaitGone(cp, greetings, "default", "one")
}

func TestGreeterInVirtualTime(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Kinds(greetings.Kind()), controllertest.Timeout(24*time.Hour),
			controllertest.Elected(controller.LeaderElection{Name: "greeter"}))
		addGreeter(t, cp.Manager)
		cp.Start()
		<-time.After(10 * time.Hour)
		cp.Apply(manifest)
		cp.Idle()
		require.Equal(t, "hello world", controllertest.Get(cp, kind.ConfigMap, "default", "one").Data["words"])
	})
}

// TestGreeterUnderFaults puts every kind of fault in force and asserts that each happened and all was healed.
func TestGreeterUnderFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Kinds(greetings.Kind()), controllertest.Timeout(24*time.Hour))
		addGreeter(t, cp.Manager)
		k := kind.ConfigMap.Kind()
		injected := []*controllertest.Injection{
			cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: k, Count: 2, LoseReply: true}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: k, Count: 3, Err: errors.New("refused")}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Get, Kind: k, Count: 5, Delay: time.Minute}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: greetings.Kind(), Subresource: "status", Count: 12, Conflict: true}),
			cp.Faults.Inject(controllertest.Fault{Verb: client.Watch, Count: 4, Err: controllertest.Expired()}),
		}
		cp.Start()
		for n := range 5 {
			cp.Apply(strings.ReplaceAll(manifest, "one", fmt.Sprint("greeting-", n)))
			<-time.After(time.Minute)
			require.Positive(t, cp.Faults.EndWatches([]error{io.EOF, controllertest.Expired(), errors.New("broken")}[n%3]))
		}
		for n := range 5 {
			controllertest.WaitFor(cp, greetings, "default", fmt.Sprint("greeting-", n), func(g *greeting) bool { return g.Status.Words == "hello world" })
		}
		cp.Idle()
		require.Len(t, controllertest.List(cp, kind.ConfigMap, "default"), 5)
		for n, want := range []int{2, 3, 5, 12, 4} {
			require.Equal(t, want, injected[n].Hits(), "fault %d", n)
		}
	})
}

// failing catches what a ControlPlane reports, in place of a test that is expected to fail.
type failing struct {
	testing.TB
	message string
}

func (f *failing) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	panic(f)
}

func (f *failing) Errorf(format string, args ...any) { f.message = fmt.Sprintf(format, args...) }

func TestPanicsFailTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failing{TB: t}
		cp := controllertest.New(f)
		_, err := controller.New(cp.Manager, "careless", controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
			panic("no such thing")
		}), controller.Config{}, controller.For(kind.ConfigMap))
		require.NoError(t, err)
		cp.Start()
		cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")
		cp.Idle()
		require.Contains(t, f.message, "reconcilers have panicked")
	})
}

// failsIdle calls Idle, which has to fail.
func failsIdle(t *testing.T, f *failing, cp *controllertest.ControlPlane) {
	defer func() { require.Equal(t, any(f), recover(), "Idle has to fail") }()
	cp.Idle()
}

func TestIdleFailsWhenAControllerWakesItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failing{TB: t}
		cp := controllertest.New(f, controllertest.Kinds(greetings.Kind()))
		all := controller.InformerFor(cp.Manager, greetings)
		n := 0
		_, err := controller.New(cp.Manager, "counter", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
			g, ok := all.Get(key.Namespace, key.Name)
			if !ok {
				return controller.Result{}, nil
			}
			n++
			next := greetings.Copy(g)
			next.Status.Words = fmt.Sprint("greeted ", n, " times")
			_, err := client.For(cp.Manager.Client(), greetings).UpdateStatus(ctx, next)
			return controller.Result{}, err
		}), controller.Config{}, controller.For(greetings))
		require.NoError(t, err)
		cp.Start()
		cp.Apply(manifest)
		failsIdle(t, f, cp)
		require.Contains(t, f.message, "not idle: Greeting default/one was written 1000 times within 2m0s, by system:controllers")
		require.Contains(t, f.message, "controller counter default/one")
		time.Sleep(time.Hour) // the clock goes on: the controller fails and backs off
	})
}

func TestIdleFailsWhenTheManagerHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failing{TB: t}
		cp := controllertest.New(f, controllertest.Elected(controller.LeaderElection{Name: "greeter"}))
		cp.Start()
		cp.Idle()
		<-cp.Manager.Leading()
		cp.Faults.Suspend(time.Hour)
		synctest.Wait() // it notices
		began := time.Now()
		failsIdle(t, f, cp)
		require.Contains(t, f.message, "not idle: the manager has ended: "+controller.ErrLeadershipLost.Error())
		require.Less(t, time.Since(began), time.Minute)
	})
}

func TestFaultsMeetTransactions(t *testing.T) {
	cp := controllertest.New(t)
	c := cp.Faults.Wrap(cp.Client)
	maps := client.For(c, kind.ConfigMap)
	named := func(name string) *corev1.ConfigMap {
		cm := kind.ConfigMap.New()
		cm.Namespace, cm.Name = "default", name
		return cm
	}
	both := func() error {
		_, err := client.Transact(t.Context(), c, maps.CreateRequest(named("a")), maps.CreateRequest(named("b")))
		return err
	}
	refused := cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Name: "b", Count: 1, Conflict: true})
	require.True(t, apierrors.IsConflict(both()))
	require.Equal(t, 1, refused.Hits())
	require.False(t, controllertest.Exists(cp, kind.ConfigMap, "default", "a"))
	cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Name: "b", Count: 1, LoseReply: true})
	require.ErrorIs(t, both(), controllertest.ErrLostReply)
	require.True(t, controllertest.Exists(cp, kind.ConfigMap, "default", "a"))

	versions, err := maps.History(t.Context(), "default", "a")
	require.NoError(t, err)
	require.Len(t, versions, 1)
	why, err := client.Explain(t.Context(), c, maps.CreateRequest(named("a")))
	require.NoError(t, err)
	require.True(t, apierrors.IsAlreadyExists(why.Err))
	cp.Faults.Inject(controllertest.Fault{Verb: client.Get, Kind: kind.ConfigMap.Kind(), Err: errors.New("gone")})
	_, err = maps.History(t.Context(), "default", "a")
	require.ErrorContains(t, err, "gone")
}

func TestApplyDefinition(t *testing.T) {
	cp := controllertest.New(t)
	cp.Apply(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: games.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: games, kind: Game}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
`)
	out := cp.Apply("{apiVersion: example.com/v1, kind: Game, metadata: {name: chess}}")
	require.Equal(t, "chess", out[0].GetName())
}

func TestNamespaceHasToExist(t *testing.T) {
	cp := controllertest.New(t)
	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name = "missing", "a"
	_, err := client.For(cp.Client, kind.ConfigMap).Create(t.Context(), cm)
	require.True(t, apierrors.IsNotFound(err), "%v", err)
	cp.Apply("{apiVersion: v1, kind: Namespace, metadata: {name: missing}}")
	_, err = client.For(cp.Client, kind.ConfigMap).Create(t.Context(), cm)
	require.NoError(t, err)
}

func TestWaitForShowsTheLastState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failing{TB: t}
		cp := controllertest.New(f)
		cp.Apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {colour: blue}}")
		defer func() {
			require.Same(t, f, recover())
			require.Contains(t, f.message, "wait for configmaps default/a: context deadline exceeded")
			require.Contains(t, f.message, "colour: blue")
		}()
		controllertest.WaitFor(cp, kind.ConfigMap, "default", "a", func(cm *corev1.ConfigMap) bool { return cm.Data["colour"] == "red" })
	})
}

func TestManyControlPlanesInOneProcess(t *testing.T) {
	for n := range 8 {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			cp := controllertest.New(t, controllertest.Kinds(greetings.Kind()))
			addGreeter(t, cp.Manager)
			cp.Start()
			cp.Apply(manifest)
			cp.Idle()
			require.Equal(t, "hello world", controllertest.Get(cp, kind.ConfigMap, "default", "one").Data["words"])
		})
	}
}

func BenchmarkControllerTest(b *testing.B) {
	for b.Loop() {
		cp := controllertest.New(b, controllertest.Kinds(greetings.Kind()))
		addGreeter(b, cp.Manager)
		cp.Start()
		cp.Apply(manifest)
		cp.Idle()
	}
}

func TestTemporaryDirectoriesOutliveWhatRuns(t *testing.T) {
	var dir string
	atTheEnd := errors.New("nothing has stopped")
	t.Run("a directory is made after the control plane", func(t *testing.T) {
		cp := controllertest.New(t)
		dir = t.TempDir()
		cp.Run(controller.RunnableFunc(func(ctx context.Context) error {
			<-ctx.Done()
			_, atTheEnd = os.Stat(dir)
			return nil
		}))
	})
	require.NoError(t, atTheEnd)
	require.NoDirExists(t, dir)
}
