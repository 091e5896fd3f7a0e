package scheduler

import corev1 "k8s.io/api/core/v1"

// DecideMixed decides a pod by decideMixed, however few nodes there are. It returns "" if that leaves the decision to all plugins.
func (s *Scheduler) DecideMixed(pod *corev1.Pod) string {
	u := s.read(pod)
	p := s.profile(u)
	p.mixed.minTargets = 0
	if _, d := s.decideMixed(p, u); d.Target != nil {
		return d.Target.Name
	}
	return ""
}
