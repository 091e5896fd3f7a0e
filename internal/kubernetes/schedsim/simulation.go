package schedsim

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/scheduler"
)

// simulation is an immutable view of the cluster that uses the same plugins as the scheduler.
type simulation struct {
	targets []*scheduler.Target // sorted by name
	placed  map[controller.Key]string
	stages  []scheduler.Plugin
}

// New starts a simulation from a snapshot of the scheduler. The snapshot may lag behind nodes, which take precedence.
func New(snapshot *scheduler.Snapshot, nodes []*corev1.Node, stages []scheduler.Plugin) cloud.Simulation {
	s := simulation{placed: map[controller.Key]string{}, stages: stages}
	for _, n := range nodes {
		t := scheduler.NewTarget(n)
		if known, ok := snapshot.Target(n.Name); ok {
			t.Units, t.Requested = known.Units, known.Requested
		}
		for _, u := range t.Units {
			s.placed[u.Key()] = n.Name
		}
		s.targets = append(s.targets, t)
	}
	return s
}

// Place implements cloud.Simulation.
func (s simulation) Place(pod *corev1.Pod, on func(node string) bool) (after cloud.Simulation, node, why string) {
	if node := s.placed[controller.KeyOf(pod)]; node != "" && on(node) {
		if _, there := s.find(node); there {
			return s, node, ""
		}
	}
	unit := scheduler.NewTarget(&corev1.Node{}, pod).Units[0]
	cycle := scheduler.NewCycle(unit, scheduler.NewSnapshot(s.targets)).With(s.stages...)
	if v := cycle.PreFilter(); v != nil {
		return s, "", v.Why()
	}
	why = "there is no node"
	for i, t := range s.targets {
		if !on(t.Name) {
			continue
		}
		v := cycle.Fits(t)
		if v == nil {
			targets := slices.Clone(s.targets)
			targets[i] = t.With(unit)
			return simulation{targets, s.placed, s.stages}, t.Name, ""
		}
		why = v.Why()
	}
	return s, "", why
}

// With implements cloud.Simulation.
func (s simulation) With(node *corev1.Node, pods ...*corev1.Pod) cloud.Simulation {
	i, has := s.find(node.Name)
	targets := slices.Clone(s.targets)
	if has {
		targets = slices.Delete(targets, i, i+1)
	}
	return simulation{slices.Insert(targets, i, scheduler.NewTarget(node, pods...)), s.placed, s.stages}
}

// Without implements cloud.Simulation.
func (s simulation) Without(node string) cloud.Simulation {
	i, has := s.find(node)
	if !has {
		return s
	}
	return simulation{slices.Delete(slices.Clone(s.targets), i, i+1), s.placed, s.stages}
}

func (s simulation) find(node string) (int, bool) {
	return slices.BinarySearchFunc(s.targets, node, func(t *scheduler.Target, name string) int { return strings.Compare(t.Name, name) })
}
