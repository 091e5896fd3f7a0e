package controllertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/internal/podset"
	"github.com/keelson-dev/keelson/internal/node/fakeprocess"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// workers is the number of simulated kubelets that write concurrently. With only a few, controllers that examine thousands of pods after
// each write would use most of the CPU time.
const workers = 128

// Nodes simulates the kubelets of all nodes in a cluster. It uses one controller for all of them, which is cheap enough
// for thousands of nodes. Create one with [NewNodes].
type Nodes struct {
	agent  NodeAgent
	client client.Client
	pods   *controller.Informer[*corev1.Pod]
	nodes  *controller.Informer[*corev1.Node]
	placed podset.Placed

	podsController, nodesController *controller.Controller

	mu      sync.Mutex
	down    map[string]time.Time // when each node went down
	playing map[types.UID]*player
	ips     uint32
}

// player simulates one pod on a node.
type player struct {
	pod  *podstate.HollowPod
	ip   string
	logs map[string][]string // by container name, one text for each attempt

	written string    // the resourceVersion that the kubelet wrote last, which needs no new status
	again   time.Time // when the status changes next; zero means never
	ready   bool      // the last result of Ready
}

// NewNodes returns simulated nodes whose kubelets behave as agent specifies.
func NewNodes(agent NodeAgent) *Nodes {
	return &Nodes{agent: agent, down: map[string]time.Time{}, playing: map[types.UID]*player{}}
}

// Add registers the simulated nodes with m, which must not be running yet. The method value can be used in
// keelson.Config.Controllers.
func (n *Nodes) Add(m *controller.Manager) error { return n.add(m, m.Client()) }

func (n *Nodes) add(m *controller.Manager, c client.Client) error {
	n.client, n.pods = c, controller.InformerFor(m, kind.Pod)
	n.pods.OnChange(func(old, now *corev1.Pod) {
		if old != nil && (now == nil || now.UID != old.UID) {
			n.forget(old.UID)
		}
	})
	var err error
	if n.placed, err = podset.PlacedIn(n.pods); err != nil {
		return err
	}
	n.podsController, err = controller.New(m, "node-agent", controller.ReconcilerFunc(n.reconcilePod), controller.Config{Workers: workers}, controller.For(kind.Pod))
	if err != nil || (n.agent.Heartbeat == 0 && !n.agent.NoLeases) {
		return err
	}
	n.nodes = controller.InformerFor(m, kind.Node)
	n.nodesController, err = controller.New(m, "node-heartbeat", controller.ReconcilerFunc(n.reconcileNode), controller.Config{Workers: workers}, controller.For(kind.Node,
		controller.Where(func(old, now *corev1.Node) bool {
			return old == nil || now == nil || controller.NodeReady(old) != controller.NodeReady(now)
		})))
	return err
}

// SetDown makes a node unreachable, or reachable again if down is false. While the node is down, its kubelet neither
// serves requests nor writes to the API, but its containers keep running.
func (n *Nodes) SetDown(node string, down bool) {
	n.mu.Lock()
	if _, was := n.down[node]; !down {
		delete(n.down, node)
	} else if !was {
		n.down[node] = time.Now()
	}
	n.mu.Unlock()
	if down || n.podsController == nil {
		return
	}
	if n.nodesController != nil {
		n.nodesController.Enqueue(controller.Key{Name: node})
	}
	for _, p := range n.placed.On(node) {
		n.podsController.Enqueue(controller.KeyOf(p))
	}
}

func (n *Nodes) isDown(node string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, down := n.down[node]
	return down
}

// LastSign implements nodelifecycle.Signs. It returns the current time for a node that is up, and the time it went down
// otherwise.
func (n *Nodes) LastSign(node string) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	if since, down := n.down[node]; down {
		return since
	}
	return time.Now()
}

func (n *Nodes) reconcilePod(ctx context.Context, key controller.Key) (controller.Result, error) {
	p, ok := n.pods.Get(key.Namespace, key.Name)
	if !ok || p.Spec.NodeName == "" || n.isDown(p.Spec.NodeName) {
		return controller.Result{}, nil
	}
	hasFinished := p.DeletionTimestamp == nil && controller.PodEnded(p)
	awaitsFinalizers := p.DeletionTimestamp != nil && p.DeletionGracePeriodSeconds != nil && *p.DeletionGracePeriodSeconds == 0
	if hasFinished || awaitsFinalizers {
		return controller.Result{}, nil // there is nothing left for a kubelet to do
	}
	if p.DeletionTimestamp != nil && n.agent.Gone != nil && !n.agent.Gone(p) {
		return controller.Result{RequeueAfter: time.Second}, nil
	}
	ready := n.agent.Ready == nil || n.agent.Ready(p)
	now := time.Now()
	pl := n.player(ctx, p)
	upToDate := ready && pl.ready && pl.written == p.ResourceVersion
	if upToDate && (pl.again.IsZero() || pl.again.After(now)) {
		return later(pl.again, now), nil
	}
	pl.ready = ready
	step := pl.pod.Live(p, ready, now)
	status := p.Status.DeepCopy()
	pl.pod.WriteStatus(status)
	typed := client.For(n.client, kind.Pod)
	switch {
	case n.agent.Brief && (step.Deleted || known(p, status)):
		pl.written, pl.again = p.ResourceVersion, step.Again
	case !equality.Semantic.DeepEqual(status, &p.Status):
		unseen := false // another client has written in the meantime
		out, err := typed.MutateStatus(ctx, p.Namespace, p.Name, func(now *corev1.Pod) error {
			unseen = now.ResourceVersion != p.ResourceVersion
			if now.UID == p.UID && !controller.PodEnded(now) {
				pl.pod.WriteStatus(&now.Status)
			}
			return nil
		})
		if err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
		if pl.written, pl.again = out.ResourceVersion, step.Again; unseen {
			pl.written = ""
		}
	}
	if step.Deleted {
		err := typed.Delete(ctx, p.Namespace, p.Name, client.GracePeriod(0), client.IfUID(p.UID))
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil
		}
		return controller.Result{}, err
	}
	if !ready && (step.Again.IsZero() || step.Again.Sub(now) > time.Second) {
		step.Again = now.Add(time.Second)
	}
	return later(step.Again, now), nil
}

// known reports whether the pod already has the phase and readiness of status.
func known(p *corev1.Pod, status *corev1.PodStatus) bool {
	_, was := controller.PodReady(p)
	_, is := controller.PodReady(&corev1.Pod{Status: *status})
	return p.Status.Phase == status.Phase && was == is
}

// later returns a result that requeues at the given time. For the zero time, it waits for the next change.
func later(at, now time.Time) controller.Result {
	if at.IsZero() {
		return controller.Result{}
	}
	return controller.Result{RequeueAfter: max(at.Sub(now), time.Nanosecond)}
}

func (n *Nodes) forget(uid types.UID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.playing, uid)
}

func (n *Nodes) player(ctx context.Context, p *corev1.Pod) *player {
	n.mu.Lock()
	defer n.mu.Unlock()
	if pl, ok := n.playing[p.UID]; ok {
		return pl
	}
	n.ips += 1 + uint32(explore.Variant(ctx))
	pl := &player{ip: fmt.Sprintf("10.%d.%d.%d", 64+n.ips>>16&63, n.ips>>8&255, n.ips&255), logs: map[string][]string{}}
	process := func(p *corev1.Pod, c *corev1.Container, attempt int) podstate.HollowProcess {
		return n.process(pl, p, c, attempt)
	}
	pl.pod = podstate.NewHollowPod(podstate.HollowConfig{HostIP: n.addressOf(p.Spec.NodeName), PodIP: pl.ip, Process: process})
	n.playing[p.UID] = pl
	return pl
}

func (n *Nodes) addressOf(node string) string {
	if n.nodes == nil {
		return ""
	}
	if obj, ok := n.nodes.Get("", node); ok {
		for _, a := range obj.Status.Addresses {
			if a.Type == corev1.NodeInternalIP {
				return a.Address
			}
		}
	}
	return ""
}

// process returns the simulated process of a container that is about to start.
func (n *Nodes) process(pl *player, p *corev1.Pod, c *corev1.Container, attempt int) podstate.HollowProcess {
	out := podstate.HollowProcess{TermCode: 143}
	if n.agent.Pull != nil && attempt == 0 {
		took, err := n.agent.Pull(p, c.Image)
		if out.StartTime = took; err != nil {
			out.PullError = err.Error()
			return out
		}
	}
	var b fakeprocess.Behavior // nil runs without output
	if n.agent.Behave != nil {
		env := map[string]string{}
		for _, e := range c.Env {
			env[e.Name] = e.Value
		}
		b = n.agent.Behave(fakeprocess.Process{
			Pod: p.Namespace + "/" + p.Name, Container: c.Name, Attempt: uint32(attempt), Image: c.Image, Command: slices.Concat(c.Command, c.Args), Env: env,
		})
		out.Exits, out.After, out.Code = b.Exits, b.After, b.Code
		out.StopTime, out.TermCode, out.IgnoreTerm = b.StopTime, b.TermCode, b.IgnoreTerm
		out.RunError, out.Message = b.StartError, b.LastWords
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	logs := append(pl.logs[c.Name], b.Stdout+b.Stderr)
	pl.logs[c.Name] = logs[max(0, len(logs)-2):] // a node keeps the logs of the last two attempts
	return out
}
