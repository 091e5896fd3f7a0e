package controllertest

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/fakeprocess"
)

// NodeAgent adjusts [AddNodeAgent] and [NewNodes]. Its functions are called from other goroutines; Ready and Gone again each second (of virtual
// time, in a bubble) as long as they say no.
type NodeAgent struct {
	Ready func(p *corev1.Pod) bool // whether a pod becomes ready now; nil means each does as soon as it runs
	Gone  func(p *corev1.Pod) bool // whether a pod that is being deleted may end; nil means at once

	// Pull says how long an image takes to be there for a pod, or why it can't be pulled. Nil means no time.
	Pull func(p *corev1.Pod, image string) (time.Duration, error)

	// Behave says what a container does, as for the fake runtime: runtimetest.Script understands what pods of tests are made of. Nil means that
	// each runs until it is stopped.
	// Write the two types as runtimetest.Process and runtimetest.Behavior.
	Behave func(fakeprocess.Process) fakeprocess.Behavior

	// Usage says what a pod uses now, for [Nodes.Metrics]. Nil means what it requests.
	Usage func(p *corev1.Pod) corev1.ResourceList

	// Brief has pods tell only of their phase and whether they are ready: neither that a container is being started nor how one ended whose pod is
	// deleted. It is for simulations of so many pods that each write counts.
	Brief bool

	// Heartbeat is how often each Node says that it is there, by its Lease, after it has become ready. A kubelet does it every 10 seconds. 0 means
	// that Nodes are left alone, unless there is NoLeases.
	Heartbeat time.Duration

	// NoLeases has Nodes become ready and write nothing afterwards. That they live is known to [Nodes.LastSign], which nodelifecycle.Config.Signs is for.
	// It is for simulations of many nodes and days, of which heartbeats would be the most part.
	NoLeases bool
}

// AddNodeAgent adds to cp's manager, before Start, a stand-in for the agents of all nodes: pods that are bound to a
// node run, become ready, and end when they are deleted, with the statuses that a node's agent writes. Pods that ended are left alone, so a test
// may end one through MutateStatus. Faults don't touch it. Node objects are the test's to create; with NodeAgent.Heartbeat or NoLeases they become ready.
// Clients of cp read the logs of pods whose Node exists, as a client.Streamer or over HTTP: see NodeAgent.Behave for what is in them.
func AddNodeAgent(cp *ControlPlane, agent NodeAgent) {
	cp.t.Helper()
	if agent.Heartbeat > 0 {
		ensureNamespace(cp, corev1.NamespaceNodeLease)
	}
	nodes := NewNodes(agent)
	if err := nodes.add(cp.Manager, cp.Server.Client(authn.System("kubelet"))); err != nil {
		cp.t.Fatalf("controllertest: add the node agent: %v", err)
	}
	cp.nodes.Store(nodes)
}

func ensureNamespace(cp *ControlPlane, name string) {
	ctx, cancel := cp.within()
	defer cancel()
	ns := kind.Namespace.New()
	ns.Name = name
	if _, err := client.For(cp.Client, kind.Namespace).Create(ctx, ns); err != nil && !apierrors.IsAlreadyExists(err) {
		cp.t.Fatalf("controllertest: create namespace %s: %v", name, err)
	}
}
