package podautoscaler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Without a behavior, a target may double, or grow to four. Source: kube-controller-manager.
const (
	freeFactor = 2
	freeGrowth = 4
)

// state is what a decision is made on.
type state struct {
	autoscaler *autoscalingv2.HorizontalPodAutoscaler
	scale      *autoscalingv1.Scale
	pods       []*corev1.Pod // of the target
	readings   []reading     // one for each metric of the autoscaler, if it needs them
	trouble    *trouble      // why the pods can't be told
	history    history
}

// trouble is why an autoscaler can't work.
type trouble struct{ event, condition, message string }

// decision is what to do for an autoscaler now.
type decision struct {
	replicas int32 // what the target is to have
	rescale  bool  // it has another number
	why      string
	notices  []notice
	status   autoscalingv2.HorizontalPodAutoscalerStatus // if all goes well
	history  history
}

// notice is an event.
type notice struct{ kind, reason, message string }

// message says in words why the target has as many replicas as it has: by what is wrong, what holds a change back, or the metrics.
func (d *decision) message() string {
	s := &d.status
	for _, why := range []struct {
		t  autoscalingv2.HorizontalPodAutoscalerConditionType
		is corev1.ConditionStatus
	}{{autoscalingv2.ScalingActive, corev1.ConditionFalse}, {autoscalingv2.ScalingLimited, corev1.ConditionTrue}} {
		if c := find(s.Conditions, why.t); c != nil && c.Status == why.is {
			return c.Message
		}
	}
	if c := find(s.Conditions, autoscalingv2.AbleToScale); c != nil && strings.HasSuffix(c.Reason, "Stabilized") {
		return c.Message
	}
	if d.rescale {
		return fmt.Sprintf("scaled from %d to %d: %s", s.CurrentReplicas, d.replicas, d.why)
	}
	return fmt.Sprintf("the metrics call for the current %d replicas", d.replicas)
}

func (d *decision) warn(reason, message string) {
	d.notices = append(d.notices, notice{corev1.EventTypeWarning, reason, message})
}

// least is the fewest replicas that an autoscaler lets its target have.
func least(a *autoscalingv2.HorizontalPodAutoscaler) int32 {
	if a.Spec.MinReplicas == nil {
		return 1
	}
	return *a.Spec.MinReplicas
}

// outside says whether an autoscaler has a metric that exists without pods, so that it can tell when the first one is needed.
func outside(a *autoscalingv2.HorizontalPodAutoscaler) bool {
	return slices.ContainsFunc(a.Spec.Metrics, func(m autoscalingv2.MetricSpec) bool {
		return m.Type == autoscalingv2.ObjectMetricSourceType || m.Type == autoscalingv2.ExternalMetricSourceType
	})
}

// disabled says whether a person has turned scaling off, by scaling to zero: the autoscaler notes when it did so itself.
func disabled(a *autoscalingv2.HorizontalPodAutoscaler, current int32) bool {
	if current != 0 {
		return false
	}
	c := find(a.Status.Conditions, autoscalingv2.ScaledToZero)
	return c == nil || c.Status != corev1.ConditionTrue || (least(a) == 0 && !outside(a))
}

// measures says whether a decision needs the metrics. A target beyond its bounds is first brought back into them.
func measures(a *autoscalingv2.HorizontalPodAutoscaler, current int32) bool {
	return !disabled(a, current) && current <= a.Spec.MaxReplicas && (current == 0 || current >= least(a))
}

// recommend decides.
func (c *Config) recommend(s state, now time.Time) decision {
	a, current := s.autoscaler, s.scale.Spec.Replicas
	d := decision{replicas: current, history: s.history, status: *a.Status.DeepCopy()}
	d.status.CurrentReplicas, d.status.CurrentMetrics, d.status.ObservedGeneration = current, nil, new(a.Generation)
	if len(d.history.recommended) == 0 {
		d.history.recommended = []moment{{current, now}}
	}
	set(&d.status, autoscalingv2.AbleToScale, true, "SucceededGetScale", "The number of replicas of the target is known", now)
	switch {
	case disabled(a, current):
		set(&d.status, autoscalingv2.ScalingActive, false, "ScalingDisabled", "The target was scaled to zero, which turns scaling off", now)
	case current > a.Spec.MaxReplicas:
		d.replicas, d.why = a.Spec.MaxReplicas, "Current number of replicas above Spec.MaxReplicas"
	case current != 0 && current < least(a):
		d.replicas, d.why = least(a), "Current number of replicas below Spec.MinReplicas"
	default:
		if !c.weigh(&d, s, now) {
			return d
		}
	}
	d.rescale = d.replicas != current
	d.status.DesiredReplicas = d.replicas
	if d.rescale {
		d.status.LastScaleTime = &metav1.Time{Time: now}
		d.history.scaled = with(d.history.scaled, d.replicas-current, now)
		set(&d.status, autoscalingv2.AbleToScale, true, "SucceededRescale", fmt.Sprintf("The target was scaled to %d", d.replicas), now)
		if d.replicas == 0 {
			set(&d.status, autoscalingv2.ScaledToZero, true, "ScaledToZero", "The autoscaler scaled the target to zero", now)
		} else {
			set(&d.status, autoscalingv2.ScaledToZero, false, "NotScaledToZero", "The autoscaler did not scale the target to zero", now)
		}
	}
	return d
}

// weigh decides by the metrics, and reports whether they were enough. When some fail, the others may ask for more replicas but not for fewer.
func (c *Config) weigh(d *decision, s state, now time.Time) bool {
	a, current := s.autoscaler, s.scale.Spec.Replicas
	if t := s.trouble; t != nil {
		d.warn(t.event, t.message)
		set(&d.status, autoscalingv2.ScalingActive, false, t.condition, t.message, now)
		d.warn("FailedComputeMetricsReplicas", t.message)
		return false
	}
	wanted, by := int32(0), ""
	var failed []failure
	d.status.CurrentMetrics = make([]autoscalingv2.MetricStatus, len(a.Spec.Metrics)) // in the order of the spec; clients go by it
	for i := range a.Spec.Metrics {
		m := c.evaluate(s, i, now)
		if m.err != nil {
			d.warn(m.reason, m.err.Error())
			failed = append(failed, failure{m.reason, m.err})
			continue
		}
		d.status.CurrentMetrics[i] = m.status
		if by == "" || m.replicas > wanted {
			wanted, by = m.replicas, m.name
		}
	}
	if len(failed) > 0 && (by == "" || wanted < current) {
		set(&d.status, autoscalingv2.ScalingActive, false, failed[0].reason, fmt.Sprintf("The number of replicas can't be computed: %v", failed[0].err), now)
		d.warn("FailedComputeMetricsReplicas", fmt.Sprintf("%d of %d metrics failed, the first with: %v", len(failed), len(a.Spec.Metrics), failed[0].err))
		return false
	}
	set(&d.status, autoscalingv2.ScalingActive, true, "ValidMetricFound", "The number of replicas was computed from "+by, now)
	d.replicas = c.restrain(d, a, current, wanted, now)
	switch {
	case wanted > current:
		d.why = by + " above target"
	case wanted < current:
		d.why = "All metrics below target"
	}
	if current == 0 && d.replicas < least(a) {
		d.replicas, d.why = least(a), "Current number of replicas below Spec.MinReplicas"
	}
	return true
}

type failure struct {
	reason string
	err    error
}

// restrain applies windows, policies and bounds to what the metrics want, and notes it for later.
func (c *Config) restrain(d *decision, a *autoscalingv2.HorizontalPodAutoscaler, current, wanted int32, now time.Time) int32 {
	h := d.history
	var calm, floor, ceiling int32
	if b := a.Spec.Behavior; b == nil {
		_, calm = h.recent(now, c.Stabilization, wanted)
		ceiling = max(freeFactor*current, freeGrowth)
	} else {
		low, _ := h.recent(now, window(b.ScaleUp, 0), wanted)
		_, high := h.recent(now, window(b.ScaleDown, c.Stabilization), wanted)
		calm = min(max(current, low), high)
		floor, ceiling = h.limit(b.ScaleDown, false, current, now), h.limit(b.ScaleUp, true, current, now)
	}
	d.history.recommended = with(h.recommended, wanted, now)
	switch {
	case calm == wanted:
		set(&d.status, autoscalingv2.AbleToScale, true, "ReadyForNewScale", "The recommendation is not limited by a stabilization window",
			now)
	case calm < wanted:
		set(&d.status, autoscalingv2.AbleToScale, true, "ScaleUpStabilized", "Fewer replicas were recommended recently, and the fewest count", now)
	default:
		set(&d.status, autoscalingv2.AbleToScale, true, "ScaleDownStabilized", "More replicas were recommended recently, and the most count", now)
	}
	tooMany, tooFew := "TooManyReplicas", "TooFewReplicas"
	if ceiling < a.Spec.MaxReplicas {
		tooMany = "ScaleUpLimit"
	}
	if floor > least(a) {
		tooFew = "ScaleDownLimit"
	}
	floor, ceiling = max(floor, least(a)), min(ceiling, a.Spec.MaxReplicas)
	switch {
	case calm > current && calm > ceiling:
		set(&d.status, autoscalingv2.ScalingLimited, true, tooMany, fmt.Sprintf("%d replicas are wanted, and %d are possible", calm, ceiling), now)
		return ceiling
	case calm < current && calm < floor:
		set(&d.status, autoscalingv2.ScalingLimited, true, tooFew, fmt.Sprintf("%d replicas are wanted, and no fewer than %d are possible", calm, floor), now)
		return floor
	}
	set(&d.status, autoscalingv2.ScalingLimited, false, "DesiredWithinRange", "The number of replicas is within its bounds", now)
	return calm
}

func find(conditions []autoscalingv2.HorizontalPodAutoscalerCondition, t autoscalingv2.HorizontalPodAutoscalerConditionType) *autoscalingv2.HorizontalPodAutoscalerCondition {
	for i := range conditions {
		if conditions[i].Type == t {
			return &conditions[i]
		}
	}
	return nil
}

func set(s *autoscalingv2.HorizontalPodAutoscalerStatus, t autoscalingv2.HorizontalPodAutoscalerConditionType, is bool, reason, message string, now time.Time) {
	c := find(s.Conditions, t)
	if c == nil {
		s.Conditions = append(s.Conditions, autoscalingv2.HorizontalPodAutoscalerCondition{Type: t})
		c = &s.Conditions[len(s.Conditions)-1]
	}
	status := corev1.ConditionFalse
	if is {
		status = corev1.ConditionTrue
	}
	if c.Status != status {
		c.LastTransitionTime = metav1.NewTime(now)
	}
	c.Status, c.Reason, c.Message = status, reason, message
}
