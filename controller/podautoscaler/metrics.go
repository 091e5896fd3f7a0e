package podautoscaler

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
)

// Metrics provides custom and external metrics, that is, all metrics other than CPU and memory usage. A metric is
// identified by a name and an optional label selector. The methods are called concurrently, on every evaluation of each
// HPA that needs them. Their errors are shown to users in events and conditions.
type Metrics interface {
	// Pods returns the value of a metric for each selected pod that has one, keyed by pod name.
	Pods(ctx context.Context, namespace string, pods labels.Selector, metric autoscalingv2.MetricIdentifier) (map[string]resource.Quantity, error)
	// Object returns a metric that describes one object, such as the request rate of an Ingress.
	Object(ctx context.Context, namespace string, object autoscalingv2.CrossVersionObjectReference, metric autoscalingv2.MetricIdentifier) (resource.Quantity, error)
	// External returns a metric from outside the cluster, such as the length of a queue. Multiple values are summed.
	External(ctx context.Context, namespace string, metric autoscalingv2.MetricIdentifier) ([]resource.Quantity, error)
}

// errNoMetrics is reported by HPAs that need Config.Metrics when it is nil.
var errNoMetrics = errors.New("the cluster has no source of such metrics")

// reading is the measurement for one metric of an HPA. Values are in milli-units.
type reading struct {
	pods  map[string]sample // by name, for per-pod metrics
	total int64             // for Object and External metrics
	err   error
}

type sample struct {
	value  int64
	at     time.Time     // when it was measured; zero if that is not known
	window time.Duration // the period before at that it covers
}

// measure reads one metric.
func (r *reconciler) measure(ctx context.Context, namespace string, pods labels.Selector, m *autoscalingv2.MetricSpec) reading {
	switch m.Type {
	case autoscalingv2.ResourceMetricSourceType:
		return r.usage(ctx, namespace, pods, m.Resource.Name, "")
	case autoscalingv2.ContainerResourceMetricSourceType:
		return r.usage(ctx, namespace, pods, m.ContainerResource.Name, m.ContainerResource.Container)
	}
	if r.cfg.Metrics == nil {
		return reading{err: errNoMetrics}
	}
	var out reading
	switch m.Type {
	case autoscalingv2.PodsMetricSourceType:
		values, err := r.cfg.Metrics.Pods(ctx, namespace, pods, m.Pods.Metric)
		out = reading{pods: make(map[string]sample, len(values)), err: err}
		for name, q := range values {
			out.pods[name] = sample{value: q.MilliValue()}
		}
	case autoscalingv2.ObjectMetricSourceType:
		q, err := r.cfg.Metrics.Object(ctx, namespace, m.Object.DescribedObject, m.Object.Metric)
		out = reading{total: q.MilliValue(), err: err}
	case autoscalingv2.ExternalMetricSourceType:
		values, err := r.cfg.Metrics.External(ctx, namespace, m.External.Metric)
		out.err = err
		for _, q := range values {
			v := q.MilliValue()
			if v > 0 && out.total > math.MaxInt64-v {
				v = math.MaxInt64 - out.total
			}
			out.total += v
		}
	default:
		out.err = fmt.Errorf("unknown type of metric %q", m.Type)
	}
	return out
}

// usage reads the pods' usage of a resource, for all their containers together or for one.
func (r *reconciler) usage(ctx context.Context, namespace string, pods labels.Selector, name corev1.ResourceName, container string) reading {
	page, err := client.For(r.cfg.Usage, r.podMetrics).List(ctx, client.InNamespace(namespace), client.Labels(pods))
	if err != nil {
		return reading{err: fmt.Errorf("read %s: %w", metrics.Group, err)}
	}
	out := reading{pods: make(map[string]sample, len(page.Items))}
	for _, p := range page.Items {
		if value, ok := usedBy(p, name, container); ok {
			out.pods[p.Name] = sample{value, p.Timestamp.Time, p.Window.Duration}
		}
	}
	if len(page.Items) == 0 {
		out.err = fmt.Errorf("%s has no metrics for the pods yet", metrics.Group)
	}
	return out
}

func usedBy(p *metrics.PodMetrics, name corev1.ResourceName, container string) (sum int64, ok bool) {
	for _, c := range p.Containers {
		if container != "" && container != c.Name {
			continue
		}
		q, known := c.Usage[name]
		if !known {
			return 0, false // a partial sum would understate the usage
		}
		sum, ok = sum+q.MilliValue(), true
	}
	return sum, ok
}
