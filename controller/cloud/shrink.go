package cloud

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// Annotations of cluster-autoscaler. Source: its FAQ, What types of pods can prevent CA from removing a node.
const (
	safeToEvict  = "cluster-autoscaler.kubernetes.io/safe-to-evict"               // on a pod: true, or false to keep its node
	safeVolumes  = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" // on a pod: comma-separated volumes that may be lost
	keepNode     = "cluster-autoscaler.kubernetes.io/scale-down-disabled"         // on a node: true to keep it
	mirrorOfFile = corev1.MirrorPodAnnotationKey
)

// budget is the remaining allowance of a PodDisruptionBudget.
type budget struct {
	namespace string
	selector  labels.Selector
	left      int32
}

func budgetsOf(list []*policyv1.PodDisruptionBudget) []budget {
	var out []budget
	for _, b := range list {
		s, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err != nil {
			s = labels.Everything() // it is unknown which pods it protects
		}
		out = append(out, budget{b.Namespace, s, b.Status.DisruptionsAllowed})
	}
	return out
}

func (b *budget) protects(p *corev1.Pod) bool {
	return b.namespace == p.Namespace && b.selector.Matches(labels.Set(p.Labels))
}

// moving returns the pods that must be evicted to remove a node, or the reason why the node has to stay.
func moving(pods []*corev1.Pod, budgets []budget) (move []*corev1.Pod, why string) {
	for _, p := range pods {
		if controller.PodEnded(p) || bound(p) || p.DeletionTimestamp != nil {
			continue
		}
		if why := mustStay(p, budgets); why != "" {
			return nil, fmt.Sprintf("pod %s/%s %s", p.Namespace, p.Name, why)
		}
		move = append(move, p)
	}
	for i := range budgets {
		n := int32(0)
		for _, p := range move {
			if budgets[i].protects(p) {
				n++
			}
		}
		if n > budgets[i].left {
			return nil, fmt.Sprintf("a PodDisruptionBudget in %s allows %d of %d evictions", budgets[i].namespace, budgets[i].left, n)
		}
	}
	return move, ""
}

// bound reports whether a pod belongs to its node, as a DaemonSet pod or a static pod does. Such a pod is removed with the node.
func bound(p *corev1.Pod) bool {
	ref := controller.OwnerOf(p)
	return p.Annotations[mirrorOfFile] != "" || (ref != nil && ref.Kind == "DaemonSet")
}

func mustStay(p *corev1.Pod, budgets []budget) string {
	switch p.Annotations[safeToEvict] {
	case "true":
		return ""
	case "false":
		return "is annotated as not safe to evict"
	}
	if controller.OwnerOf(p) == nil {
		return "has no controller that would recreate it"
	}
	if p.Namespace == metav1.NamespaceSystem && !slices.ContainsFunc(budgets, func(b budget) bool { return b.protects(p) }) {
		return "is the system's, and has no PodDisruptionBudget"
	}
	lost := strings.Split(p.Annotations[safeVolumes], ",")
	for _, v := range p.Spec.Volumes {
		local := v.HostPath != nil || (v.EmptyDir != nil && v.EmptyDir.Medium != corev1.StorageMediumMemory)
		if local && !slices.Contains(lost, v.Name) {
			return "keeps data on the node, in volume " + v.Name
		}
	}
	return ""
}

// candidate is a node of a group, with its pods.
type candidate struct {
	node  *corev1.Node
	group *offer
	pods  []*corev1.Pod
	since time.Time // when it became idle; zero if it was not
	move  []*corev1.Pod
}

// underused reports whether the pods on the node request less than a share of both its CPU and its memory.
func (c *candidate) underused(utilization float64) bool {
	cpu, memory := shares(slices.DeleteFunc(slices.Clone(c.pods), controller.PodEnded), c.node.Status.Allocatable)
	return max(cpu, memory) < utilization
}

// idle returns the candidates that can all be removed together while every pod still fits somewhere. Those that have been idle longest come
// first, so that the choice is stable between two nodes that could take each other's pods. stays reports whether a node can take pods.
func idle(sim Simulation, candidates []*candidate, budgets []budget, utilization float64, stays func(node string) bool) []*candidate {
	slices.SortStableFunc(candidates, func(a, b *candidate) int {
		switch {
		case a.since.Equal(b.since):
			return strings.Compare(a.node.Name, b.node.Name)
		case a.since.IsZero(), !b.since.IsZero() && b.since.Before(a.since):
			return 1
		}
		return -1
	})

	// The choice is greedy: each candidate is tested against the simulation and the budgets that the earlier choices have left.
	budgets = slices.Clone(budgets)
	var out []*candidate
	needed, leaving := map[string]bool{}, map[string]bool{}
	on := func(name string) bool { return !leaving[name] && stays(name) }
	for _, c := range candidates {
		// A node that takes the pods of a chosen one must stay. Its own list of pods lacks them, so nothing would find them a place again.
		if needed[c.node.Name] || c.node.Annotations[keepNode] == "true" {
			continue
		}
		move, why := moving(c.pods, budgets)
		if !c.underused(utilization) || why != "" {
			continue
		}

		// Every pod must fit elsewhere. The trial runs on a copy, so a failure leaves sim as it was.
		leaving[c.node.Name] = true
		after, took := sim.Without(c.node.Name), map[string]bool{}
		for _, p := range move {
			next, node, _ := after.Place(loose(p), on)
			if node == "" {
				after = nil
				break
			}
			after, took[node] = next, true
		}
		if after == nil {
			delete(leaving, c.node.Name)
			continue
		}

		// The node can be removed. Charge its evictions, so that the chosen nodes together stay within each budget.
		for i := range budgets {
			for _, p := range move {
				if budgets[i].protects(p) {
					budgets[i].left--
				}
			}
		}
		sim, c.move = after, move
		maps.Copy(needed, took)
		out = append(out, c)
	}
	return out
}

// loose returns a pod as it would be recreated.
func loose(p *corev1.Pod) *corev1.Pod {
	out := *p
	out.Spec.NodeName = ""
	return &out
}

// calm reports whether scale-down is allowed: there has been no recent scale-up, and no recent failure to drain a node. A zero time means
// never.
func calm(grown, failed, now time.Time, cfg *Scaling) bool {
	return (grown.IsZero() || now.Sub(grown) >= cfg.AfterGrowth) && (failed.IsZero() || now.Sub(failed) >= cfg.AfterFailed)
}

// leave chooses the idle nodes to remove now: all empty nodes, and other nodes one at a time. Groups keep their minimum size.
func leave(idle []*candidate, draining map[string]int, idleFor time.Duration, now time.Time) []*candidate {
	going, busy := maps.Clone(draining), false
	for _, n := range draining {
		busy = busy || n > 0
	}
	var out []*candidate
	for _, c := range idle {
		tooEarly := c.since.IsZero() || now.Sub(c.since) < idleFor
		awaitsOtherDrain := len(c.move) > 0 && busy
		if tooEarly || c.group.Size-going[c.group.Name] <= c.group.Min || awaitsOtherDrain {
			continue
		}
		busy = busy || len(c.move) > 0
		going[c.group.Name]++
		out = append(out, c)
	}
	return out
}

// drainStep is the next step for a node that is being removed.
type drainStep struct {
	evict  []*corev1.Pod
	empty  bool // its instance can be deleted
	giveUp bool // its pods cannot be evicted, so the node stays
}

// drain decides the next step. A lost node no longer reports that its pods have terminated.
func drain(n *corev1.Node, pods []*corev1.Pod, within time.Duration, now elapsed.Instant) drainStep {
	var out drainStep
	out.empty = true
	for _, p := range pods {
		needsNoEviction := controller.PodEnded(p) || bound(p) || (p.DeletionTimestamp != nil && !controller.NodeReady(n))
		if needsNoEviction {
			continue
		}
		out.empty = false
		if p.DeletionTimestamp == nil {
			out.evict = append(out.evict, p)
		}
	}
	began, err := strconv.ParseInt(taint(n, Leaving).Value, 10, 64)
	if !out.empty && err == nil && now.Since(time.Unix(began, 0)) > within {
		return drainStep{giveUp: true}
	}
	return out
}
