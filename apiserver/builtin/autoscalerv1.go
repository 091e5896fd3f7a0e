package builtin

import (
	"encoding/json"
	"fmt"
	"slices"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// What autoscaling/v1 has no fields for travels in annotations, in the form of that version's types.
// Source: k8s.io/api, autoscaling/v1.
const (
	metricsAnnotation        = "autoscaling.alpha.kubernetes.io/metrics"
	currentMetricsAnnotation = "autoscaling.alpha.kubernetes.io/current-metrics"
	behaviorAnnotation       = "autoscaling.alpha.kubernetes.io/behavior"
	conditionsAnnotation     = "autoscaling.alpha.kubernetes.io/conditions"
)

// autoscalersV1 is the older version of horizontal pod autoscalers: a target for the use of CPU.
func autoscalersV1() *kind.Kind {
	hub := kind.Conversions(kind.HorizontalPodAutoscaler, autoscalerFromV1, autoscalerToV1)
	return kind.HorizontalPodAutoscalerV1.Version(hub).With(kind.Strategy{
		Default: adapt(defaultAutoscalerV1),
		Prepare: together(prepareAutoscalerV1),
		PrepareStatus: together(func(h, old *autoscalingv1.HorizontalPodAutoscaler) {
			h.Spec = *old.Spec.DeepCopy()
			keepAnnotations(&h.ObjectMeta, &old.ObjectMeta, metricsAnnotation, behaviorAnnotation)
		}),
	}).Kind()
}

// defaultAutoscalerV1 applies the defaults of autoscaling/v2. Converting back reorders CPU metrics and drops all but one, so invalid
// metrics stay as they were sent, for validation to find.
func defaultAutoscalerV1(h *autoscalingv1.HorizontalPodAutoscaler) {
	stored, err := autoscalerFromV1(h)
	if err != nil {
		return // the write fails when it is converted for the store
	}
	defaultAutoscaler(stored)
	out, err := autoscalerToV1(stored)
	if err != nil {
		return
	}
	if slices.ContainsFunc(stored.Spec.Metrics, func(m autoscalingv2.MetricSpec) bool { return len(validateMetric(&m, nil)) > 0 }) {
		out.Spec.TargetCPUUtilizationPercentage = h.Spec.TargetCPUUtilizationPercentage
		keepAnnotations(&out.ObjectMeta, &h.ObjectMeta, metricsAnnotation)
	}
	h.Annotations, h.Spec, h.Status = out.Annotations, out.Spec, out.Status
}

// prepareAutoscalerV1 treats annotations like the fields that they stand for: those of the spec count as a new generation, those of the status are not written.
func prepareAutoscalerV1(h, old *autoscalingv1.HorizontalPodAutoscaler) {
	changed := func(key string) bool { return h.Annotations[key] != old.Annotations[key] }
	if old == nil {
		old = &autoscalingv1.HorizontalPodAutoscaler{}
	} else if changed(metricsAnnotation) || changed(behaviorAnnotation) {
		h.Generation = old.Generation + 1
	}
	h.Status = *old.Status.DeepCopy()
	keepAnnotations(&h.ObjectMeta, &old.ObjectMeta, currentMetricsAnnotation, conditionsAnnotation)
}

// dropV1Annotations removes the annotations that are reserved for conversion.
func dropV1Annotations(annotations map[string]string) {
	for _, name := range []string{
		metricsAnnotation, currentMetricsAnnotation, behaviorAnnotation, conditionsAnnotation,
		"autoscaling.alpha.kubernetes.io/scale-up-tolerance", "autoscaling.alpha.kubernetes.io/scale-down-tolerance",
	} {
		delete(annotations, name)
	}
}

// checkV1Annotations rejects the annotations that would cost too much to decode.
func checkV1Annotations(annotations map[string]string) error {
	for name, into := range sorted(map[string]any{
		metricsAnnotation:        &[]autoscalingv1.MetricSpec{},
		currentMetricsAnnotation: &[]autoscalingv1.MetricStatus{},
		behaviorAnnotation:       &autoscalingv2.HorizontalPodAutoscalerBehavior{},
		conditionsAnnotation:     &[]autoscalingv2.HorizontalPodAutoscalerCondition{},
	}) {
		if annotations[name] == "" {
			continue
		}
		if err := checkEmbedded([]byte(annotations[name]), into); err != nil {
			return field.Invalid(field.NewPath("metadata", "annotations").Key(name), field.OmitValueType{}, err.Error())
		}
	}
	return nil
}

func autoscalerFromV1(in *autoscalingv1.HorizontalPodAutoscaler) (*autoscalingv2.HorizontalPodAutoscaler, error) {
	if err := checkV1Annotations(in.Annotations); err != nil {
		return nil, err
	}
	out := &autoscalingv2.HorizontalPodAutoscaler{
		ObjectMeta: *in.ObjectMeta.DeepCopy(),
		Spec: autoscalingv2.HorizontalPodAutoscalerSpec{
			ScaleTargetRef: autoscalingv2.CrossVersionObjectReference(in.Spec.ScaleTargetRef),
			MinReplicas:    in.Spec.MinReplicas, MaxReplicas: in.Spec.MaxReplicas,
		},
		Status: autoscalingv2.HorizontalPodAutoscalerStatus{
			ObservedGeneration: in.Status.ObservedGeneration, LastScaleTime: in.Status.LastScaleTime,
			CurrentReplicas: in.Status.CurrentReplicas, DesiredReplicas: in.Status.DesiredReplicas,
		},
	}
	var metrics []autoscalingv1.MetricSpec
	if fromAnnotation(in.Annotations, metricsAnnotation, &metrics) {
		for i := range metrics {
			out.Spec.Metrics = append(out.Spec.Metrics, metricFromV1(&metrics[i]))
		}
	}
	if p := in.Spec.TargetCPUUtilizationPercentage; p != nil || len(out.Spec.Metrics) == 0 {
		percent := int32(defaultUtilization)
		if p != nil {
			percent = *p
		}
		out.Spec.Metrics = append(out.Spec.Metrics, autoscalingv2.MetricSpec{Type: autoscalingv2.ResourceMetricSourceType, Resource: &autoscalingv2.ResourceMetricSource{
			Name: corev1.ResourceCPU, Target: autoscalingv2.MetricTarget{Type: autoscalingv2.UtilizationMetricType, AverageUtilization: &percent},
		}})
	}
	var behavior autoscalingv2.HorizontalPodAutoscalerBehavior
	if fromAnnotation(in.Annotations, behaviorAnnotation, &behavior) && behavior != (autoscalingv2.HorizontalPodAutoscalerBehavior{}) {
		for _, rules := range []*autoscalingv2.HPAScalingRules{behavior.ScaleUp, behavior.ScaleDown} {
			if rules != nil && rules.Policies == nil {
				rules.Policies = []autoscalingv2.HPAScalingPolicy{} // This version has no default policies, so validation rejects the rules.
			}
		}
		out.Spec.Behavior = &behavior
	}
	var current []autoscalingv1.MetricStatus
	if fromAnnotation(in.Annotations, currentMetricsAnnotation, &current) {
		for i := range current {
			out.Status.CurrentMetrics = append(out.Status.CurrentMetrics, metricStatusFromV1(&current[i]))
		}
	} else if p := in.Status.CurrentCPUUtilizationPercentage; p != nil {
		out.Status.CurrentMetrics = []autoscalingv2.MetricStatus{{Type: autoscalingv2.ResourceMetricSourceType, Resource: &autoscalingv2.ResourceMetricStatus{
			Name: corev1.ResourceCPU, Current: autoscalingv2.MetricValueStatus{AverageUtilization: p},
		}}}
	}
	if !fromAnnotation(in.Annotations, conditionsAnnotation, &out.Status.Conditions) {
		out.Status.Conditions = nil
	}
	dropV1Annotations(out.Annotations)
	return out, nil
}

func autoscalerToV1(in *autoscalingv2.HorizontalPodAutoscaler) (*autoscalingv1.HorizontalPodAutoscaler, error) {
	in = in.DeepCopy() // whose parts the outcome shares
	out := &autoscalingv1.HorizontalPodAutoscaler{
		ObjectMeta: in.ObjectMeta,
		Spec: autoscalingv1.HorizontalPodAutoscalerSpec{
			ScaleTargetRef: autoscalingv1.CrossVersionObjectReference(in.Spec.ScaleTargetRef),
			MinReplicas:    in.Spec.MinReplicas, MaxReplicas: in.Spec.MaxReplicas,
		},
		Status: autoscalingv1.HorizontalPodAutoscalerStatus{
			ObservedGeneration: in.Status.ObservedGeneration, LastScaleTime: in.Status.LastScaleTime,
			CurrentReplicas: in.Status.CurrentReplicas, DesiredReplicas: in.Status.DesiredReplicas,
		},
	}
	extra := make(map[string]any)
	var metrics []autoscalingv1.MetricSpec
	for i := range in.Spec.Metrics {
		m := &in.Spec.Metrics[i]
		if r := m.Resource; m.Type == autoscalingv2.ResourceMetricSourceType && r != nil && r.Name == corev1.ResourceCPU && r.Target.AverageUtilization != nil {
			setPtr(&out.Spec.TargetCPUUtilizationPercentage, *r.Target.AverageUtilization) // Only the first one is shown.
			continue
		}
		metrics = append(metrics, metricToV1(m))
	}
	if len(metrics) > 0 {
		extra[metricsAnnotation] = metrics
	}
	var current []autoscalingv1.MetricStatus
	for i := range in.Status.CurrentMetrics {
		m := &in.Status.CurrentMetrics[i]
		if r := m.Resource; m.Type == autoscalingv2.ResourceMetricSourceType && r != nil && r.Name == corev1.ResourceCPU && r.Current.AverageUtilization != nil {
			out.Status.CurrentCPUUtilizationPercentage = r.Current.AverageUtilization
		}
		current = append(current, metricStatusToV1(m))
	}
	if len(current) > 0 {
		extra[currentMetricsAnnotation] = current
	}
	if in.Spec.Behavior != nil {
		extra[behaviorAnnotation] = gonames.Of(in.Spec.Behavior)
	}
	if len(in.Status.Conditions) > 0 {
		extra[conditionsAnnotation] = in.Status.Conditions
	}
	dropV1Annotations(out.Annotations)
	for name, value := range extra {
		data, err := json.Marshal(value)
		if err != nil {
			return nil, fmt.Errorf("annotation %s: %w", name, err)
		}
		if out.Annotations == nil {
			out.Annotations = make(map[string]string, len(extra))
		}
		out.Annotations[name] = string(data)
	}
	return out, nil
}

// fromAnnotation reads what travels in an annotation. One that can't be read was not written here, and says nothing.
func fromAnnotation(annotations map[string]string, name string, into any) bool {
	text, ok := annotations[name]
	return ok && json.Unmarshal([]byte(text), into) == nil
}

func metricFromV1(m *autoscalingv1.MetricSpec) autoscalingv2.MetricSpec {
	out := autoscalingv2.MetricSpec{Type: autoscalingv2.MetricSourceType(m.Type)}
	target := func(value, average *resource.Quantity, percent *int32) autoscalingv2.MetricTarget {
		t := autoscalingv2.MetricTarget{Value: value, AverageValue: average, AverageUtilization: percent}
		switch {
		case percent != nil:
			t.Type = autoscalingv2.UtilizationMetricType
		case average != nil:
			t.Type = autoscalingv2.AverageValueMetricType
		default:
			t.Type = autoscalingv2.ValueMetricType
		}
		return t
	}
	if o := m.Object; o != nil {
		var value *resource.Quantity
		if o.AverageValue == nil || !o.TargetValue.IsZero() {
			value = &o.TargetValue
		}
		out.Object = &autoscalingv2.ObjectMetricSource{
			DescribedObject: autoscalingv2.CrossVersionObjectReference(o.Target),
			Metric:          autoscalingv2.MetricIdentifier{Name: o.MetricName, Selector: o.Selector}, Target: target(value, o.AverageValue, nil),
		}
	}
	if p := m.Pods; p != nil {
		out.Pods = &autoscalingv2.PodsMetricSource{Metric: autoscalingv2.MetricIdentifier{Name: p.MetricName, Selector: p.Selector}, Target: target(nil, &p.TargetAverageValue, nil)}
	}
	if r := m.Resource; r != nil {
		out.Resource = &autoscalingv2.ResourceMetricSource{Name: r.Name, Target: target(nil, r.TargetAverageValue, r.TargetAverageUtilization)}
	}
	if r := m.ContainerResource; r != nil {
		out.ContainerResource = &autoscalingv2.ContainerResourceMetricSource{Name: r.Name, Container: r.Container, Target: target(nil, r.TargetAverageValue, r.TargetAverageUtilization)}
	}
	if e := m.External; e != nil {
		out.External = &autoscalingv2.ExternalMetricSource{Metric: autoscalingv2.MetricIdentifier{Name: e.MetricName, Selector: e.MetricSelector}, Target: target(e.TargetValue, e.TargetAverageValue, nil)}
	}
	return out
}

func metricToV1(m *autoscalingv2.MetricSpec) autoscalingv1.MetricSpec {
	out := autoscalingv1.MetricSpec{Type: autoscalingv1.MetricSourceType(m.Type)}
	if o := m.Object; o != nil {
		out.Object = &autoscalingv1.ObjectMetricSource{
			Target: autoscalingv1.CrossVersionObjectReference(o.DescribedObject), MetricName: o.Metric.Name, Selector: o.Metric.Selector,
			TargetValue: deref(o.Target.Value), AverageValue: o.Target.AverageValue,
		}
	}
	if p := m.Pods; p != nil {
		out.Pods = &autoscalingv1.PodsMetricSource{MetricName: p.Metric.Name, Selector: p.Metric.Selector, TargetAverageValue: deref(p.Target.AverageValue)}
	}
	if r := m.Resource; r != nil {
		out.Resource = &autoscalingv1.ResourceMetricSource{Name: r.Name, TargetAverageUtilization: r.Target.AverageUtilization, TargetAverageValue: r.Target.AverageValue}
	}
	if r := m.ContainerResource; r != nil {
		out.ContainerResource = &autoscalingv1.ContainerResourceMetricSource{Name: r.Name, Container: r.Container, TargetAverageUtilization: r.Target.AverageUtilization, TargetAverageValue: r.Target.AverageValue}
	}
	if e := m.External; e != nil {
		out.External = &autoscalingv1.ExternalMetricSource{MetricName: e.Metric.Name, MetricSelector: e.Metric.Selector, TargetValue: e.Target.Value, TargetAverageValue: e.Target.AverageValue}
	}
	return out
}

func metricStatusFromV1(m *autoscalingv1.MetricStatus) autoscalingv2.MetricStatus {
	out := autoscalingv2.MetricStatus{Type: autoscalingv2.MetricSourceType(m.Type)}
	if o := m.Object; o != nil {
		out.Object = &autoscalingv2.ObjectMetricStatus{
			DescribedObject: autoscalingv2.CrossVersionObjectReference(o.Target), Metric: autoscalingv2.MetricIdentifier{Name: o.MetricName, Selector: o.Selector},
			Current: autoscalingv2.MetricValueStatus{Value: &o.CurrentValue, AverageValue: o.AverageValue},
		}
	}
	if p := m.Pods; p != nil {
		out.Pods = &autoscalingv2.PodsMetricStatus{Metric: autoscalingv2.MetricIdentifier{Name: p.MetricName, Selector: p.Selector}, Current: autoscalingv2.MetricValueStatus{AverageValue: &p.CurrentAverageValue}}
	}
	if r := m.Resource; r != nil {
		out.Resource = &autoscalingv2.ResourceMetricStatus{Name: r.Name, Current: autoscalingv2.MetricValueStatus{AverageUtilization: r.CurrentAverageUtilization, AverageValue: &r.CurrentAverageValue}}
	}
	if r := m.ContainerResource; r != nil {
		out.ContainerResource = &autoscalingv2.ContainerResourceMetricStatus{Name: r.Name, Container: r.Container, Current: autoscalingv2.MetricValueStatus{AverageUtilization: r.CurrentAverageUtilization, AverageValue: &r.CurrentAverageValue}}
	}
	if e := m.External; e != nil {
		out.External = &autoscalingv2.ExternalMetricStatus{Metric: autoscalingv2.MetricIdentifier{Name: e.MetricName, Selector: e.MetricSelector}, Current: autoscalingv2.MetricValueStatus{Value: &e.CurrentValue, AverageValue: e.CurrentAverageValue}}
	}
	return out
}

func metricStatusToV1(m *autoscalingv2.MetricStatus) autoscalingv1.MetricStatus {
	out := autoscalingv1.MetricStatus{Type: autoscalingv1.MetricSourceType(m.Type)}
	if o := m.Object; o != nil {
		out.Object = &autoscalingv1.ObjectMetricStatus{
			Target: autoscalingv1.CrossVersionObjectReference(o.DescribedObject), MetricName: o.Metric.Name, Selector: o.Metric.Selector,
			CurrentValue: deref(o.Current.Value), AverageValue: o.Current.AverageValue,
		}
	}
	if p := m.Pods; p != nil {
		out.Pods = &autoscalingv1.PodsMetricStatus{MetricName: p.Metric.Name, Selector: p.Metric.Selector, CurrentAverageValue: deref(p.Current.AverageValue)}
	}
	if r := m.Resource; r != nil {
		out.Resource = &autoscalingv1.ResourceMetricStatus{Name: r.Name, CurrentAverageUtilization: r.Current.AverageUtilization, CurrentAverageValue: deref(r.Current.AverageValue)}
	}
	if r := m.ContainerResource; r != nil {
		out.ContainerResource = &autoscalingv1.ContainerResourceMetricStatus{Name: r.Name, Container: r.Container, CurrentAverageUtilization: r.Current.AverageUtilization, CurrentAverageValue: deref(r.Current.AverageValue)}
	}
	if e := m.External; e != nil {
		out.External = &autoscalingv1.ExternalMetricStatus{MetricName: e.Metric.Name, MetricSelector: e.Metric.Selector, CurrentValue: deref(e.Current.Value), CurrentAverageValue: e.Current.AverageValue}
	}
	return out
}
