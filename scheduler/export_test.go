package scheduler

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The informers' reports, for tests that need no server.

func (s *Scheduler) ReportNode(n *corev1.Node) { s.targetChanged(nil, n) }
func (s *Scheduler) ReportNodeGone(name string) {
	s.targetChanged(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, nil)
}

func (s *Scheduler) ReportPod(p *corev1.Pod)     { s.unitChanged(s.kinds[0], nil, p) }
func (s *Scheduler) ReportPodGone(p *corev1.Pod) { s.unitChanged(s.kinds[0], p, nil) }

// ReportNamespace is the informer's report of a namespace with labels.
func (s *Scheduler) ReportNamespace(name string, labels map[string]string) {
	s.namespaceChanged(nil, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}})
}

func (s *Scheduler) read(p *corev1.Pod) *Unit {
	u, v := s.unit(p)
	if v != nil {
		panic(v.failure())
	}
	return u
}

// Assume puts a pod on a node as a decision does.
func (s *Scheduler) Assume(p *corev1.Pod, node string) { s.cache.place(s.read(p), node, true) }

// KeepRoom nominates a node for a pod.
func (s *Scheduler) KeepRoom(p *corev1.Pod, node string) { s.cache.nominate(s.read(p), node) }

// ForgetSoon minimizes the cache of groups of nodes.
func (s *Scheduler) ForgetSoon() { s.profiles[s.cfg.Name].groups.most = 300 }

// Decide decides a pod on all nodes, and on groups of nodes. Both results are empty if it fits nowhere. Grouped is false if all plugins
// have to evaluate each node.
func (s *Scheduler) Decide(p *corev1.Pod) (onAll, onGroups string, grouped bool) {
	name := func(d decision) string {
		switch {
		case d.Failed != nil:
			return "failed: " + d.Failed.Reason
		case d.Target == nil:
			return ""
		}
		return d.Target.Name
	}
	u := s.read(p)
	onAll = name(s.profile(u).decide(s.cycle(u)))
	c, _ := s.profile(u).groups.cycle(u, s.cache, s.calls)
	if c == nil {
		return onAll, "", false
	}
	return onAll, name(s.profile(u).decide(c)), true
}

// DecideAndAssume is a cycle up to Reserve.
func (s *Scheduler) DecideAndAssume(p *corev1.Pod) (node string) {
	u := s.read(p)
	_, d := s.decide(u)
	if d.Target == nil {
		return ""
	}
	s.cache.place(u, d.Target.Name, true)
	return d.Target.Name
}

// Room decides a pod as the loop does. If it fits, node is the chosen node. Otherwise n lists the possible victims, and why is the message
// of the pod's condition.
func (s *Scheduler) Room(p *corev1.Pod) (node string, n *Nomination, why string, remembered bool) {
	u := s.read(p)
	c, d := s.decide(u)
	if d.Target != nil {
		return d.Target.Name, nil, "", false
	}
	n = s.nominate(c, &d)
	return "", n, whyNot(c, &d, n), c.memo != nil
}

// AskAll runs every plugin on every node.
func (s *Scheduler) AskAll(p *corev1.Pod) (*Cycle, decision) {
	u := s.read(p)
	c := s.cycle(u)
	return c, s.profile(u).decide(c)
}
