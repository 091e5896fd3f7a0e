package podautoscaler

import (
	"errors"
	"fmt"
	"math"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// tolerance is the fraction by which a metric may deviate from its target before the replica count changes.
type tolerance struct{ up, down float64 }

func (t tolerance) covers(ratio float64) bool { return 1-t.down <= ratio && ratio <= 1+t.up }

// load is the pods' usage and their target.
type load struct {
	target   int64            // in milli-units per pod, or in percent of its request
	requests map[string]int64 // by pod; nil unless the target is a percentage
	used     map[string]int64
}

// ratio returns the ratio of usage to target, the average per pod and, for a utilization target, the percentage.
func (l load) ratio() (ratio float64, average int64, percent int32, err error) {
	var used, requested int64
	for name, v := range l.used {
		used += v
		requested += l.requests[name]
	}
	average = used / int64(len(l.used))
	if l.requests == nil {
		return float64(average) / float64(l.target), average, 0, nil
	}
	if requested == 0 {
		return 0, 0, 0, errors.New("the pods request nothing, so that there are no percent of it")
	}
	percent = int32(min(math.MaxInt32, used*100/requested))
	return float64(percent) / float64(l.target), average, percent, nil
}

// presumed returns the usage that is assumed for a pod without metrics during a scale-down: enough to keep the pod.
func (l load) presumed(pod string) int64 {
	if l.requests == nil {
		return l.target
	}
	return l.requests[pod] * max(100, l.target) / 100
}

// proposal is the replica count that one metric proposes.
type proposal struct {
	replicas int32
	average  int64 // per pod, in milli-units
	percent  int32 // of the requests
}

// fit computes how many pods would meet the target. Pods without metrics dampen the change, but never reverse its direction. Pods that are
// not ready yet neither cause a scale-down nor count as busy. It adds the assumed usage of such pods to l.used.
func (l load) fit(current int32, g groups, t tolerance) (proposal, error) {
	if len(l.used) == 0 {
		return proposal{}, errors.New("nothing was measured of pods that are ready")
	}
	ratio, average, percent, err := l.ratio()
	if err != nil {
		return proposal{}, err
	}

	// The proposal always reports the measured usage, never the assumed one. Unready pods matter only to a scale-up.
	stay := proposal{current, average, percent}
	growing := len(g.unready) > 0 && ratio > 1
	if !growing && len(g.missing) == 0 {
		if t.covers(ratio) {
			return stay, nil
		}
		return proposal{ceil(ratio * float64(len(l.used))), average, percent}, nil
	}

	// Assume the usage that argues against the change: none for a scale-up, and at least the target for a scale-down.
	if ratio != 1 {
		for _, name := range g.missing {
			l.used[name] = 0
			if ratio < 1 {
				l.used[name] = l.presumed(name)
			}
		}
	}
	if growing {
		// These will take a share of the load soon, so they count as idle capacity.
		for _, name := range g.unready {
			l.used[name] = 0
		}
	}

	// Change the scale only if the cautious estimate agrees. The count can contradict the ratio when the number of pods differs from
	// current, as during a rolling update.
	again, _, _, err := l.ratio()
	if err != nil {
		return proposal{}, err
	}
	n := ceil(again * float64(len(l.used)))
	reversesDirection := (ratio < 1) != (again < 1) || (again < 1 && n > current) || (again > 1 && n < current)
	if t.covers(again) || reversesDirection {
		return stay, nil
	}
	return proposal{n, average, percent}, nil
}

// groups classifies the pods of a target by what is known about them. Terminating and failed pods are in no group.
type groups struct {
	measured         []string
	missing, unready []string
}

// sortPods classifies pods. It examines readiness in detail only for CPU, since a starting process uses more CPU than it will later.
func (c *Config) sortPods(pods []*corev1.Pod, measured map[string]sample, processors bool, now time.Time) (g groups) {
	for _, p := range pods {
		if p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodFailed {
			continue
		}
		m, known := measured[p.Name]
		switch {
		case p.Status.Phase == corev1.PodPending:
			g.unready = append(g.unready, p.Name)
		case !known:
			g.missing = append(g.missing, p.Name)
		case processors && c.starting(p, m, now):
			g.unready = append(g.unready, p.Name)
		default:
			g.measured = append(g.measured, p.Name)
		}
	}
	return g
}

// starting reports whether a pod's CPU usage is not meaningful yet.
func (c *Config) starting(p *corev1.Pod, m sample, now time.Time) bool {
	since, ready := controller.PodReady(p)
	if p.Status.StartTime == nil || (since.IsZero() && !ready) {
		return true
	}
	began := p.Status.StartTime.Time
	setBack := began.After(now) && began.After(m.at) // the pod started before the clock was set back
	if !setBack && began.Add(c.Initialization).After(now) {
		return !ready || m.at.Before(since.Add(m.window)) // a part of the window was before it became ready
	}
	return !ready && began.Add(c.ReadinessDelay).After(since) // it has never been ready
}

// requestsOf returns the pods' requests for a resource, by pod name, in milli-units. Every pod must have a request.
func requestsOf(pods []*corev1.Pod, name corev1.ResourceName, container string) (map[string]int64, error) {
	out := make(map[string]int64, len(pods))
	for _, p := range pods {
		if container == "" && p.Spec.Resources != nil && len(p.Spec.Resources.Requests) > 0 {
			q, ok := podresources.Requests(&p.Spec)[name]
			if !ok {
				return nil, fmt.Errorf("pod %s has no request for %s", p.Name, name)
			}
			out[p.Name] = q.MilliValue()
			continue
		}
		found := false
		for c := range controller.LastingContainers(p) {
			if container != "" && container != c.Name {
				continue
			}
			q, ok := c.Resources.Requests[name]
			if !ok {
				return nil, fmt.Errorf("container %s of pod %s has no request for %s", c.Name, p.Name, name)
			}
			out[p.Name] += q.MilliValue()
			found = true
		}
		if !found {
			return nil, fmt.Errorf("pod %s has no container %s", p.Name, container)
		}
	}
	return out, nil
}

// fitTotal computes how many replicas bring a shared value to its target. At zero replicas, there is no pod to compare with.
func fitTotal(current int32, pods []*corev1.Pod, total, target int64, t tolerance) (int32, error) {
	ratio := float64(total) / float64(target)
	if current == 0 {
		return ceil(ratio), nil
	}
	if t.covers(ratio) {
		return current, nil
	}
	if len(pods) == 0 {
		return 0, errNoPods
	}
	n := 0
	for _, p := range pods {
		if _, ready := controller.PodReady(p); ready && p.Status.Phase == corev1.PodRunning {
			n++
		}
	}
	return ceil(ratio * float64(n)), nil
}

// fitShares computes how many replicas bring the average per replica to its target. have is the current number.
func fitShares(have int32, total, target int64, t tolerance) (n int32, average int64) {
	if have == 0 {
		return ceil(float64(total) / float64(target)), 0
	}
	average = int64(math.Ceil(float64(total) / float64(have)))
	if t.covers(float64(total) / (float64(target) * float64(have))) {
		return have, average
	}
	return ceil(float64(total) / float64(target)), average
}

var errNoPods = errors.New("the target has no pods")

// ceil rounds up, and clamps the result to the range of a replica count.
func ceil(x float64) int32 {
	if x >= math.MaxInt32 {
		return math.MaxInt32
	}
	return int32(math.Ceil(x))
}
