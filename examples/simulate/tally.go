package main

import (
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// state is the state of a pod, as the chart shows it.
type state int

const (
	ready state = iota
	starting
	waiting // for a node
	ending
	ended
	states
)

var stateNames = [states]string{"ready", "starting, or not ready", "waiting for a node", "ending", "ended"}

func stateOf(p *corev1.Pod) state {
	_, is := controller.PodReady(p)
	switch {
	case p.DeletionTimestamp != nil:
		return ending
	case controller.PodEnded(p):
		return ended
	case p.Spec.NodeName == "":
		return waiting
	case is:
		return ready
	}
	return starting
}

// tally counts pods and nodes as they change, so that a sample is cheap however many there are.
type tally struct {
	mu      sync.Mutex
	pods    [states]int
	made    int
	readyOf map[string]int // pods, by deployment
	nodes   map[string]*nodeUse
	delays  []time.Duration // of pods that became ready since the last sample
	all     []time.Duration
	first   map[types.UID]bool   // pods that have not been ready yet
	queue   map[types.UID]string // pods without a node, and why they have none
}

type nodeUse struct {
	has, asked int64 // in millicores
	ready      bool
}

// sample is the cluster at a moment.
type sample struct {
	at       time.Duration
	pods     [states]int
	nodes    [5]int // by requested CPU, in quarters; the last element counts those that are not ready
	p50, p99 time.Duration
}

func newTally() *tally {
	return &tally{readyOf: map[string]int{}, nodes: map[string]*nodeUse{}, first: map[types.UID]bool{}, queue: map[types.UID]string{}}
}

// add makes the tally watch a cluster.
func (t *tally) add(m *controller.Manager) error {
	controller.InformerFor(m, kind.Pod).OnChange(t.podChanged)
	controller.InformerFor(m, kind.Node).OnChange(t.nodeChanged)
	return nil
}

func (t *tally) podChanged(old, now *corev1.Pod) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old != nil {
		t.count(old, -1)
	}
	if now == nil {
		delete(t.first, old.UID)
		delete(t.queue, old.UID)
		return
	}
	t.count(now, 1)
	if delete(t.queue, now.UID); stateOf(now) == waiting {
		t.queue[now.UID] = whyWaiting(now)
	}
	if old == nil {
		t.made++
		t.first[now.UID] = true
	}
	if t.first[now.UID] && stateOf(now) == ready {
		delete(t.first, now.UID)
		t.delays = append(t.delays, time.Since(now.CreationTimestamp.Time))
	}
}

func (t *tally) count(p *corev1.Pod, n int) {
	s := stateOf(p)
	t.pods[s] += n
	if s == ready {
		t.readyOf[deploymentOf(p)] += n
	}
	if p.Spec.NodeName != "" && s != ended {
		for i := range p.Spec.Containers {
			t.node(p.Spec.NodeName).asked += int64(n) * p.Spec.Containers[i].Resources.Requests.Cpu().MilliValue()
		}
	}
}

func whyWaiting(p *corev1.Pod) string {
	for i := range p.Status.Conditions {
		if c := &p.Status.Conditions[i]; c.Type == corev1.PodScheduled {
			return c.Message
		}
	}
	return ""
}

// deploymentOf returns the namespace and name of a pod's Deployment, which it derives from the pod's ReplicaSet.
func deploymentOf(p *corev1.Pod) string {
	if len(p.OwnerReferences) == 0 {
		return ""
	}
	return p.Namespace + "/" + strings.TrimSuffix(p.OwnerReferences[0].Name, "-"+p.Labels["pod-template-hash"])
}

func (t *tally) node(name string) *nodeUse {
	if t.nodes[name] == nil {
		t.nodes[name] = &nodeUse{}
	}
	return t.nodes[name]
}

func (t *tally) nodeChanged(old, now *corev1.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now == nil {
		delete(t.nodes, old.Name)
		return
	}
	n := t.node(now.Name)
	n.has = now.Status.Allocatable.Cpu().MilliValue()
	n.ready = controller.NodeReady(now)
}

func (t *tally) sample(at time.Duration) sample {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := sample{at: at, pods: t.pods}
	for _, n := range t.nodes {
		switch {
		case n.has == 0 && !n.ready: // only the pods of a deleted node
		case !n.ready:
			s.nodes[4]++
		default:
			s.nodes[min(3, 4*n.asked/n.has)]++
		}
	}
	s.p50, s.p99 = share(t.delays, 50), share(t.delays, 99)
	t.all, t.delays = append(t.all, t.delays...), nil
	return s
}

// share returns a percentile of the delays until pods were ready.
func share(delays []time.Duration, percent int) time.Duration {
	if len(delays) == 0 {
		return 0
	}
	slices.Sort(delays)
	return delays[(len(delays)-1)*percent/100]
}

func (t *tally) readyPods(deployment string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.readyOf[deployment]
}
