package harm

import (
	"cmp"
	"math"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Harm is the cost of evicting a set of units. The zero value means no eviction. A larger set always does more harm.
type Harm struct {
	Violations int       // evictions that exceed a PodDisruptionBudget
	Priority   int32     // the highest
	Units      int       // how many are evicted
	Cost       int32     // the highest deletion cost among those with the highest priority
	Started    time.Time // the earliest start among those with that priority and cost
	Running    bool      // not all are stopping already

	sum int64 // of priorities
}

// Of returns the harm of evicting one unit, without violations.
func Of(pod *corev1.Pod, priority, cost int32, running bool) Harm {
	h := Harm{Priority: priority, Cost: cost, Units: 1, Running: running}
	h.Started = time.Unix(math.MaxInt32, 0) // nothing is lost if it has not started
	h.sum = int64(priority) - math.MinInt32 // so that more units count for more, whatever their priority
	if at := pod.Status.StartTime; at != nil {
		h.Started = at.Time
	}
	return h
}

// Add adds the harm of evicting other units.
func (h *Harm) Add(other *Harm) {
	if other.Units == 0 {
		return
	}
	otherIsWorse := h.Units == 0 || other.Priority > h.Priority || (other.Priority == h.Priority && compareLoss(other, h) > 0)
	if otherIsWorse {
		h.Priority, h.Cost, h.Started = other.Priority, other.Cost, other.Started
	}
	h.Violations += other.Violations
	h.Units += other.Units
	h.sum += other.sum
	h.Running = h.Running || other.Running
}

// Compare returns a negative number if h is less harm than other. From the violations on, the order of criteria is kube-scheduler's.
func (h *Harm) Compare(other *Harm) int {
	return cmp.Or(
		cmp.Compare(h.severity(), other.severity()),
		cmp.Compare(h.Violations, other.Violations),
		cmp.Compare(h.Priority, other.Priority),
		cmp.Compare(h.sum, other.sum),
		cmp.Compare(h.Units, other.Units),
		compareLoss(h, other),
	)
}

// compareLoss returns a positive number if a has the higher deletion cost, or else has run for longer.
func compareLoss(a, b *Harm) int {
	return cmp.Or(cmp.Compare(a.Cost, b.Cost), b.Started.Compare(a.Started))
}

func (h *Harm) severity() int {
	if h.Running {
		return 2
	}
	return min(h.Units, 1)
}

// Importance orders victims as they are spared: by priority, then the larger gang, then the higher cost, then the longer run.
func Importance(a, b *Harm) int {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(b.Units, a.Units), compareLoss(b, a))
}
