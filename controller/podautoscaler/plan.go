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

// state is the input of a decision.
type state struct {
	autoscaler *autoscalingv2.HorizontalPodAutoscaler
	scale      *autoscalingv1.Scale
	pods       []*corev1.Pod // of the target
	readings   []reading     // one for each metric of the HPA, if they are needed
	trouble    *trouble      // why the pods cannot be determined
	history    history
}

// trouble is the reason why an HPA cannot work.
type trouble struct{ event, condition, message string }

// decision is the action for an HPA.
type decision struct {
	replicas int32 // the desired replica count
	rescale  bool  // it differs from the current count
	why      string
	notices  []notice
	status   autoscalingv2.HorizontalPodAutoscalerStatus // the status to write on success
	history  history
}

// notice is an event.
type notice struct{ kind, reason, message string }

// message explains the target's replica count, by an error, a constraint that holds back a change, or the metrics.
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

// least returns the minimum replica count of an HPA.
func least(a *autoscalingv2.HorizontalPodAutoscaler) int32 {
	if a.Spec.MinReplicas == nil {
		return 1
	}
	return *a.Spec.MinReplicas
}

// outside reports whether an HPA has a metric that exists without pods, so that it can tell when the first pod is needed.
func outside(a *autoscalingv2.HorizontalPodAutoscaler) bool {
	return slices.ContainsFunc(a.Spec.Metrics, func(m autoscalingv2.MetricSpec) bool {
		return m.Type == autoscalingv2.ObjectMetricSourceType || m.Type == autoscalingv2.ExternalMetricSourceType
	})
}

// disabled reports whether a user has disabled scaling by scaling to zero. The HPA records when it has scaled to zero itself.
func disabled(a *autoscalingv2.HorizontalPodAutoscaler, current int32) bool {
	if current != 0 {
		return false
	}
	c := find(a.Status.Conditions, autoscalingv2.ScaledToZero)
	return c == nil || c.Status != corev1.ConditionTrue || (least(a) == 0 && !outside(a))
}

// measures reports whether a decision needs the metrics. A target outside its bounds is first brought back within them.
func measures(a *autoscalingv2.HorizontalPodAutoscaler, current int32) bool {
	return !disabled(a, current) && current <= a.Spec.MaxReplicas && (current == 0 || current >= least(a))
}

// recommend computes the decision for an HPA.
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

// weigh decides from the metrics, and reports whether they were sufficient. If some fail, the others may scale up but not down.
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
	d.status.CurrentMetrics = make([]autoscalingv2.MetricStatus, len(a.Spec.Metrics)) // in the order of the spec, which clients rely on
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

// restrain applies windows, policies and bounds to the metrics' recommendation, and records it in the history.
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
