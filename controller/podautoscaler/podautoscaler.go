package podautoscaler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// Config configures the HPA controller. The defaults match kube-controller-manager.
type Config struct {
	// Kinds returns the kinds that can currently be scale targets. Nil means Deployment, ReplicaSet, StatefulSet and
	// ReplicationController.
	Kinds func() *kind.Set
	// Usage is the client for the metrics.k8s.io API. Nil means the manager's client.
	Usage client.Client
	// Metrics provides Pods, Object and External metrics. If it is nil, those metrics fail.
	Metrics Metrics

	// Workers is the number of HPAs evaluated concurrently. Zero means 5.
	Workers int
	// Interval is the time between evaluations of one HPA. Zero means 15 seconds.
	Interval time.Duration
	// Tolerance is the fraction by which a metric may deviate from its target without causing scaling. Zero means 0.1.
	Tolerance float64
	// Stabilization is the default scale-down stabilization window: how long fewer replicas must suffice before the
	// target is scaled down. Zero means 5 minutes.
	Stabilization time.Duration
	// Initialization is the period after a pod starts during which its CPU usage counts only if the pod was ready for
	// the whole sample. Zero means 5 minutes.
	Initialization time.Duration
	// ReadinessDelay is the period after a pod starts during which a transition to unready is treated as the pod never
	// having been ready. Zero means 30 seconds.
	ReadinessDelay time.Duration
}

func (c *Config) complete() error {
	hasNegativeDuration := c.Interval < 0 || c.Stabilization < 0 || c.Initialization < 0 || c.ReadinessDelay < 0
	if c.Workers < 0 || c.Tolerance < 0 || hasNegativeDuration {
		return errors.New("podautoscaler: Config: numbers and times must not be negative")
	}
	c.Workers = cmp.Or(c.Workers, 5)
	c.Interval = cmp.Or(c.Interval, 15*time.Second)
	c.Tolerance = cmp.Or(c.Tolerance, 0.1)
	c.Stabilization = cmp.Or(c.Stabilization, 5*time.Minute)
	c.Initialization = cmp.Or(c.Initialization, 5*time.Minute)
	c.ReadinessDelay = cmp.Or(c.ReadinessDelay, 30*time.Second)
	return nil
}

type reconciler struct {
	cfg         Config
	client      client.Client
	autoscalers *controller.Informer[*autoscalingv2.HorizontalPodAutoscaler]
	pods        *controller.Informer[*corev1.Pod]
	recorder    *controller.Recorder
	podMetrics  kind.Type[*metrics.PodMetrics]

	mu   sync.Mutex
	seen map[types.NamespacedName]memory
}

// memory is the state of an HPA that is kept between reconciles.
type memory struct {
	uid      types.UID
	history  history
	selector labels.Selector // of its target's pods
}

// New registers the HPA controller with m.
func New(m *controller.Manager, cfg Config) error {
	if m == nil {
		return errors.New("podautoscaler: the manager is nil")
	}
	if err := cfg.complete(); err != nil {
		return err
	}
	if cfg.Usage == nil {
		cfg.Usage = m.Client()
	}
	if cfg.Kinds == nil {
		set, err := kind.NewSet(kind.Deployment.Kind(), kind.ReplicaSet.Kind(), kind.StatefulSet.Kind(), kind.ReplicationController.Kind())
		if err != nil {
			return err
		}
		cfg.Kinds = func() *kind.Set { return set }
	}
	r := &reconciler{
		cfg: cfg, client: m.Client(), recorder: m.Recorder("horizontal-pod-autoscaler"), podMetrics: metrics.Pods(), seen: make(map[types.NamespacedName]memory),
		autoscalers: controller.InformerFor(m, kind.HorizontalPodAutoscaler), pods: controller.InformerFor(m, kind.Pod),
	}
	_, err := controller.New(m, "podautoscaler", r, controller.Config{Workers: cfg.Workers}, controller.For(kind.HorizontalPodAutoscaler, controller.GenerationChanged))
	return err
}

// Reconcile implements controller.Reconciler. Failures are reported in events and conditions, and retried at the next
// evaluation.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	a, ok := r.autoscalers.Get(key.Namespace, key.Name)
	if !ok {
		r.mu.Lock()
		delete(r.seen, key)
		r.mu.Unlock()
		return controller.Result{}, nil
	}
	result := controller.Result{RequeueAfter: r.cfg.Interval}
	target, scale, err := podset.ScaleOf(ctx, r.client, r.cfg.Kinds(), a.Namespace, a.Spec.ScaleTargetRef)
	if err != nil {
		if ctx.Err() != nil {
			return result, err
		}
		r.recorder.Event(a, corev1.EventTypeWarning, "FailedGetScale", "%v", err)
		status := a.Status.DeepCopy()
		result.Message = fmt.Sprintf("The scale of the target can't be read: %v", err)
		set(status, autoscalingv2.AbleToScale, false, "FailedGetScale", result.Message, time.Now())
		return result, r.writeStatus(ctx, a, *status)
	}
	s, selector := r.observe(ctx, a, scale)
	if ctx.Err() != nil {
		return result, ctx.Err() // a measurement that was canceled is not a failure
	}
	d := r.cfg.recommend(s, time.Now())
	for _, n := range d.notices {
		r.recorder.Event(a, n.kind, n.reason, "%s", n.message)
	}
	if d.rescale {
		if err := r.rescale(ctx, target, a, &d); err != nil {
			return result, err
		}
	}
	r.mu.Lock()
	r.seen[key] = memory{a.UID, d.history, selector}
	r.mu.Unlock()
	result.Message = d.message()
	return result, r.writeStatus(ctx, a, d.status)
}

// parseSelector limits the text as the API server limits a query. A custom resource can have megabytes there, and parsing takes hundreds of
// times the length.
func parseSelector(text string) (labels.Selector, error) {
	const maxLength = 64 << 10
	if len(text) > maxLength {
		return nil, fmt.Errorf("it has %d bytes, want at most %d", len(text), maxLength)
	}
	return labels.Parse(text)
}

// observe gathers the input of the decision.
func (r *reconciler) observe(ctx context.Context, a *autoscalingv2.HorizontalPodAutoscaler, scale *autoscalingv1.Scale) (state, labels.Selector) {
	s := state{autoscaler: a, scale: scale}
	key := controller.KeyOf(a)
	r.mu.Lock()
	if m, ok := r.seen[key]; ok && m.uid == a.UID {
		s.history = m.history
	}
	r.mu.Unlock()
	selector, err := parseSelector(scale.Status.Selector)
	switch {
	case err != nil:
		s.trouble = &trouble{"InvalidSelector", "InvalidSelector", fmt.Sprintf("The selector of the target can't be read: %v", err)}
	case scale.Status.Selector == "":
		s.trouble = &trouble{"SelectorRequired", "InvalidSelector", "The scale of the target has no selector of pods"}
	}
	if s.trouble != nil {
		return s, nil
	}
	if !measures(a, scale.Spec.Replicas) {
		return s, selector
	}
	for _, p := range r.pods.InNamespace(a.Namespace) {
		if selector.Matches(labels.Set(p.Labels)) {
			s.pods = append(s.pods, p)
		}
	}
	if other := r.rival(key, s.pods); other != "" {
		s.trouble = &trouble{"AmbiguousSelector", "AmbiguousSelector", fmt.Sprintf("The autoscaler %s has the same pods (%s)", other, scale.Status.Selector)}
		return s, selector
	}
	s.readings = make([]reading, len(a.Spec.Metrics))
	for i := range a.Spec.Metrics {
		s.readings[i] = r.measure(ctx, a.Namespace, selector, &a.Spec.Metrics[i])
	}
	return s, selector
}

// rival returns the name of another HPA that controls one of the pods, or "".
func (r *reconciler) rival(key controller.Key, pods []*corev1.Pod) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, m := range r.seen {
		if other.Namespace != key.Namespace || other == key || m.selector == nil {
			continue
		}
		for _, p := range pods {
			if m.selector.Matches(labels.Set(p.Labels)) {
				return other.Name
			}
		}
	}
	return ""
}

func (r *reconciler) rescale(ctx context.Context, target *kind.Kind, a *autoscalingv2.HorizontalPodAutoscaler, d *decision) error {
	err := client.For(r.client, kind.Untyped(target)).Scale(ctx, a.Namespace, a.Spec.ScaleTargetRef.Name, d.replicas)
	if err == nil {
		r.recorder.Event(a, corev1.EventTypeNormal, "SuccessfulRescale", "New size: %d; reason: %s", d.replicas, d.why)
		return nil
	}
	r.recorder.Event(a, corev1.EventTypeWarning, "FailedRescale", "New size: %d; reason: %s; error: %v", d.replicas, d.why, err)
	err = controller.Reported(err)
	status := a.Status.DeepCopy()
	status.CurrentReplicas, status.CurrentMetrics = d.status.CurrentReplicas, d.status.CurrentMetrics
	set(status, autoscalingv2.AbleToScale, false, "FailedUpdateScale", fmt.Sprintf("The target can't be scaled: %v", err), time.Now())
	return errors.Join(err, r.writeStatus(ctx, a, *status))
}

func (r *reconciler) writeStatus(ctx context.Context, a *autoscalingv2.HorizontalPodAutoscaler, status autoscalingv2.HorizontalPodAutoscalerStatus) error {
	if equality.Semantic.DeepEqual(a.Status, status) {
		return nil
	}
	out, err := client.For(r.client, kind.HorizontalPodAutoscaler).MutateStatus(ctx, a.Namespace, a.Name, func(now *autoscalingv2.HorizontalPodAutoscaler) error {
		if now.UID == a.UID {
			now.Status = status
		}
		return nil
	})
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	return r.autoscalers.WaitWrite(ctx, out)
}
