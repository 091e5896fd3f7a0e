package podautoscaler

import (
	"errors"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// evaluation is the result for one metric.
type evaluation struct {
	replicas int32
	name     string // for messages
	status   autoscalingv2.MetricStatus
	reason   string // for a failure
	err      error
}

var errNoTarget = errors.New("the metric has no target of a type that it can have")

// evaluate compares a metric with its target.
func (c *Config) evaluate(s state, i int, now time.Time) evaluation {
	m, r := &s.autoscaler.Spec.Metrics[i], s.readings[i]
	e := evaluation{status: autoscalingv2.MetricStatus{Type: m.Type}, err: r.err}
	t := c.tolerance(s.autoscaler.Spec.Behavior)
	var value autoscalingv2.MetricValueStatus
	switch m.Type {
	case autoscalingv2.ResourceMetricSourceType:
		e.reason, e.name = "FailedGetResourceMetric", string(m.Resource.Name)+" resource"
		c.resource(&e, &value, s, r, &m.Resource.Target, m.Resource.Name, "", t, now)
		e.status.Resource = &autoscalingv2.ResourceMetricStatus{Name: m.Resource.Name, Current: value}
	case autoscalingv2.ContainerResourceMetricSourceType:
		from := m.ContainerResource
		e.reason, e.name = "FailedGetContainerResourceMetric", string(from.Name)+" container resource"
		c.resource(&e, &value, s, r, &from.Target, from.Name, from.Container, t, now)
		e.status.ContainerResource = &autoscalingv2.ContainerResourceMetricStatus{Name: from.Name, Container: from.Container, Current: value}
	case autoscalingv2.PodsMetricSourceType:
		e.reason, e.name = "FailedGetPodsMetric", "pods metric "+m.Pods.Metric.Name
		c.ofPods(&e, &value, s, r, m.Pods.Target.AverageValue, "", t, now)
		e.status.Pods = &autoscalingv2.PodsMetricStatus{Metric: m.Pods.Metric, Current: value}
	case autoscalingv2.ObjectMetricSourceType:
		e.reason, e.name = "FailedGetObjectMetric", m.Object.DescribedObject.Kind+" metric "+m.Object.Metric.Name
		shared(&e, &value, s, r, &m.Object.Target, t)
		e.status.Object = &autoscalingv2.ObjectMetricStatus{Metric: m.Object.Metric, DescribedObject: m.Object.DescribedObject, Current: value}
	case autoscalingv2.ExternalMetricSourceType:
		e.reason, e.name = "FailedGetExternalMetric", "external metric "+m.External.Metric.Name
		shared(&e, &value, s, r, &m.External.Target, t)
		e.status.External = &autoscalingv2.ExternalMetricStatus{Metric: m.External.Metric, Current: value}
	default:
		e.reason = "InvalidMetricSourceType"
	}
	return e
}

// tolerance returns the tolerance, using the HPA's own in each direction in which it sets one.
func (c *Config) tolerance(b *autoscalingv2.HorizontalPodAutoscalerBehavior) tolerance {
	t := tolerance{c.Tolerance, c.Tolerance}
	if b != nil && b.ScaleUp != nil && b.ScaleUp.Tolerance != nil {
		t.up = b.ScaleUp.Tolerance.AsApproximateFloat64()
	}
	if b != nil && b.ScaleDown != nil && b.ScaleDown.Tolerance != nil {
		t.down = b.ScaleDown.Tolerance.AsApproximateFloat64()
	}
	return t
}

// resource evaluates the pods' usage of a resource, as an amount or as a percentage of their requests.
func (c *Config) resource(e *evaluation, value *autoscalingv2.MetricValueStatus, s state, r reading, target *autoscalingv2.MetricTarget,
	name corev1.ResourceName, container string, t tolerance, now time.Time) {
	if target.AverageValue != nil {
		c.ofPods(e, value, s, r, target.AverageValue, name, t, now)
		return
	}
	e.name += " utilization (percentage of request)"
	switch {
	case e.err != nil:
		return
	case target.AverageUtilization == nil:
		e.err = errNoTarget
		return
	}
	requests, err := requestsOf(s.pods, name, container)
	if err != nil {
		e.err = err
		return
	}
	var p proposal
	p, e.err = c.fit(s, r, load{target: int64(*target.AverageUtilization), requests: requests}, name, t, now)
	e.replicas, value.AverageUtilization, value.AverageValue = p.replicas, &p.percent, amount(p.average, name)
}

// ofPods evaluates the average of a per-pod metric.
func (c *Config) ofPods(e *evaluation, value *autoscalingv2.MetricValueStatus, s state, r reading, target *resource.Quantity, name corev1.ResourceName, t tolerance, now time.Time) {
	switch {
	case e.err != nil:
		return
	case target == nil || target.MilliValue() <= 0:
		e.err = errNoTarget
		return
	}
	var p proposal
	p, e.err = c.fit(s, r, load{target: target.MilliValue()}, name, t, now)
	e.replicas, value.AverageValue = p.replicas, amount(p.average, name)
}

func (c *Config) fit(s state, r reading, l load, name corev1.ResourceName, t tolerance, now time.Time) (proposal, error) {
	if len(s.pods) == 0 {
		return proposal{}, errNoPods
	}
	g := c.sortPods(s.pods, r.pods, name == corev1.ResourceCPU, now)
	l.used = make(map[string]int64, len(s.pods))
	for _, pod := range g.measured {
		l.used[pod] = r.pods[pod].value
	}
	return l.fit(s.scale.Spec.Replicas, g, t)
}

// shared evaluates a metric of all pods together, either as a total or as an average per pod.
func shared(e *evaluation, value *autoscalingv2.MetricValueStatus, s state, r reading, target *autoscalingv2.MetricTarget, t tolerance) {
	switch whole, share := target.Value, target.AverageValue; {
	case e.err != nil:
	case share != nil && share.MilliValue() > 0:
		n, average := fitShares(s.scale.Status.Replicas, r.total, share.MilliValue(), t)
		e.replicas, value.AverageValue = n, amount(average, "")
	case whole != nil && whole.MilliValue() > 0:
		e.replicas, e.err = fitTotal(s.scale.Spec.Replicas, s.pods, r.total, whole.MilliValue(), t)
		value.Value = amount(r.total, "")
	default:
		e.err = errNoTarget
	}
}

// amount converts milli-units to a readable quantity, with memory in Mi.
func amount(n int64, name corev1.ResourceName) *resource.Quantity {
	if name == corev1.ResourceMemory {
		return resource.NewMilliQuantity(n, resource.BinarySI)
	}
	return resource.NewMilliQuantity(n, resource.DecimalSI)
}
