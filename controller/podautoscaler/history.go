package podautoscaler

import (
	"math"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
)

// remembered is how long the history is kept: the longest window that an HPA may have. Source: k8s.io/api, autoscaling/v2.
const remembered = time.Hour

// moment is a number of replicas at a time.
type moment struct {
	replicas int32
	at       time.Time
}

// history holds a target's past recommendations, before windows and limits are applied, and its scaling events. It is immutable.
type history struct{ recommended, scaled []moment }

// with appends a moment and drops the expired ones.
func with(list []moment, replicas int32, now time.Time) []moment {
	out := make([]moment, 0, len(list)+1)
	for _, m := range list {
		if now.Sub(m.at) <= remembered {
			out = append(out, m)
		}
	}
	return append(out, moment{replicas, now})
}

// recent returns the lowest and the highest recommendation within a window, including the current one.
func (h history) recent(now time.Time, window time.Duration, recommended int32) (least, most int32) {
	least, most = recommended, recommended
	for _, m := range h.recommended {
		if now.Sub(m.at) < window {
			least, most = min(least, m.replicas), max(most, m.replicas)
		}
	}
	return least, most
}

// before returns the number of replicas at the start of a period.
func (h history) before(now time.Time, period time.Duration, current int32) int32 {
	for _, m := range h.scaled {
		if now.Sub(m.at) < period {
			current -= m.replicas
		}
	}
	return current
}

// window returns the stabilization window for one direction.
func window(r *autoscalingv2.HPAScalingRules, otherwise time.Duration) time.Duration {
	if r == nil || r.StabilizationWindowSeconds == nil {
		return otherwise
	}
	return time.Duration(*r.StabilizationWindowSeconds) * time.Second
}

// limit returns how far the policies currently allow a target to be scaled up or down.
func (h history) limit(r *autoscalingv2.HPAScalingRules, up bool, current int32, now time.Time) int32 {
	choice := autoscalingv2.MaxChangePolicySelect
	if r != nil && r.SelectPolicy != nil {
		choice = *r.SelectPolicy
	}
	switch {
	case choice == autoscalingv2.DisabledPolicySelect:
		return current
	case r == nil || len(r.Policies) == 0: // the API server defaults the policies
		if up {
			return math.MaxInt32
		}
		return 0
	}
	furthest := up == (choice == autoscalingv2.MaxChangePolicySelect) // whether the largest number is wanted
	var out int32
	for i, p := range r.Policies {
		start := h.before(now, time.Duration(p.PeriodSeconds)*time.Second, current)
		by := float64(p.Value)
		if p.Type == autoscalingv2.PercentScalingPolicy {
			by = float64(start) * by / 100
		}
		var n int32
		if up {
			n = max(current, ceil(float64(start)+by)) // rounded up, so that one can become two
		} else {
			n = min(current, int32(float64(start)-by))
		}
		if i == 0 || furthest == (n > out) {
			out = n
		}
	}
	return out
}
