package controllertest_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// Each example is the body of a test; t stands for the *testing.T that a test has.

func ExampleNew() {
	t := newT()
	defer t.end()

	cp := controllertest.New(t, controllertest.Kinds(greetings.Kind()))
	addGreeter(t, cp.Manager) // the controller under test
	cp.Start()
	cp.Apply(`{apiVersion: example.com/v1, kind: Greeting, metadata: {name: one}, spec: {name: world}}`)
	cp.Idle() // every controller has done all there is to do
	fmt.Println(controllertest.Get(cp, kind.ConfigMap, "default", "one").Data["words"])
	// Output: hello world
}

// A controller that gives up after the first conflict fails this test; one that tries again does not notice.
func ExampleFaults() {
	t := newT()
	defer t.end()

	cp := controllertest.New(t, controllertest.Kinds(greetings.Kind()))
	addGreeter(t, cp.Manager)
	conflicts := cp.Faults.Inject(controllertest.Fault{
		Verb: client.Update, Kind: greetings.Kind(), Subresource: "status", Count: 2, Conflict: true,
	})
	cp.Start()
	cp.Apply(`{apiVersion: example.com/v1, kind: Greeting, metadata: {name: one}, spec: {name: world}}`)
	greeted := controllertest.WaitFor(cp, greetings, "default", "one", func(g *greeting) bool { return g.Status.Words != "" })
	fmt.Println(greeted.Status.Words, "after", conflicts.Hits(), "conflicts")
	// Output: hello world after 2 conflicts
}

// Controllers that wait for pods get a stand-in for the nodes.
func ExampleAddNodeAgent() {
	t := newT()
	defer t.end()

	cp := controllertest.New(t)
	controllertest.AddNodeAgent(cp, controllertest.NodeAgent{})
	cp.Start()
	cp.Apply(`
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {nodeName: rack-1, containers: [{name: web, image: web}]}
`)
	pod := controllertest.WaitFor(cp, kind.Pod, "default", "web", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodRunning })
	fmt.Println(pod.Name, "runs on", pod.Spec.NodeName)
	// Output: web runs on rack-1
}

// A manager that takes part in an election leads as soon as it holds the lease.
func ExampleElected() {
	t := newT()
	defer t.end()

	cp := controllertest.New(t, controllertest.Elected(controller.LeaderElection{Name: "greeter"}))
	cp.Start()
	<-cp.Manager.Leading()
	page, err := client.For(cp.Client, kind.Lease).List(cp.Context(), client.InNamespace("kube-system"))
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, lease := range page.Items {
		fmt.Println(lease.Name)
	}
	// Output: greeter
}

// fakeT is as much of a test as a control plane needs, for examples, which have none.
type fakeT struct {
	testing.TB
	cleanups []func()
}

func newT() *fakeT { return &fakeT{} }

func (*fakeT) Helper()                           {}
func (*fakeT) Context() context.Context          { return context.Background() }
func (t *fakeT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (*fakeT) Errorf(format string, args ...any) { fmt.Printf(format+"\n", args...) }
func (*fakeT) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (*fakeT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (*fakeT) FailNow()                          { panic("failed") }

func (t *fakeT) end() {
	for i := len(t.cleanups) - 1; i >= 0; i-- {
		t.cleanups[i]()
	}
}

// Nodes of a simulation: images take time, programs end, and a node can fall silent.
func ExampleNewNodes() {
	t := newT()
	defer t.end()

	nodes := controllertest.NewNodes(controllertest.NodeAgent{Behave: runtimetest.Script})
	cp := controllertest.New(t)
	if err := nodes.Add(cp.Manager); err != nil { // or keelson.Config{Controllers: ...{nodes.Add}}
		panic(err)
	}
	cp.Start()
	cp.Apply(`
apiVersion: v1
kind: Pod
metadata: {name: greeter}
spec: {nodeName: rack-1, restartPolicy: Never, containers: [{name: main, image: any, command: [echo, hello]}]}
`)
	pod := controllertest.WaitFor(cp, kind.Pod, "default", "greeter", controller.PodEnded)
	logs, err := nodes.Logs(cp.Context(), "default", "greeter", corev1.PodLogOptions{})
	if err != nil {
		panic(err)
	}
	said, _ := io.ReadAll(logs)
	fmt.Printf("%s: %s", pod.Status.Phase, said)
	// Output: Succeeded: hello
}

type greetingSpec struct {
	Name string `json:"name"`
}

type greetingStatus struct {
	Words string `json:"words,omitempty"`
}

type greeting = kind.Object[greetingSpec, greetingStatus]

var greetings = kind.Must(kind.Define[greetingSpec, greetingStatus]("example.com/v1", "Greeting"))

// addGreeter adds a small controller: each Greeting gets a ConfigMap with the words, which its status repeats.
func addGreeter(t testing.TB, m *controller.Manager) {
	all := controller.InformerFor(m, greetings)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		g, ok := all.Get(key.Namespace, key.Name)
		if !ok {
			return controller.Result{}, nil
		}
		words := "hello " + g.Spec.Name
		maps := client.For(m.Client(), kind.ConfigMap)
		_, err := maps.Get(ctx, key.Namespace, key.Name)
		if apierrors.IsNotFound(err) {
			cm := kind.ConfigMap.New()
			cm.Namespace, cm.Name, cm.Data = key.Namespace, key.Name, map[string]string{"words": words}
			controller.SetOwner(g, cm, greetings.Kind())
			_, err = maps.Create(ctx, cm)
		} else if err == nil {
			_, err = maps.Mutate(ctx, key.Namespace, key.Name, func(cm *corev1.ConfigMap) error {
				cm.Data["words"] = words
				return nil
			})
		}
		if err != nil || g.Status.Words == words {
			return controller.Result{}, err
		}
		next := greetings.Copy(g)
		next.Status.Words = words
		_, err = client.For(m.Client(), greetings).UpdateStatus(ctx, next)
		m.Recorder("greeter").Event(g, corev1.EventTypeNormal, "Greeted", "said %q", words)
		return controller.Result{}, err
	}
	_, err := controller.New(m, "greeter", controller.ReconcilerFunc(reconcile), controller.Config{},
		controller.For(greetings), controller.Owns(kind.ConfigMap, greetings))
	require.NoError(t, err)
}
