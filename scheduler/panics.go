package scheduler

import (
	"fmt"
	"reflect"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// onPanic is called for each panic of a plugin. It may be nil.
type onPanic func(plugin, stage string, value any)

// call runs a plugin at an extension point. A panic becomes a failure verdict, like any other error of a plugin: it affects only the unit
// that is being decided.
func (f onPanic) call(plugin, stage string, run func() *Verdict) (v *Verdict) {
	defer func() {
		if p := recover(); p != nil {
			if f != nil {
				f(plugin, stage, p)
			}
			v = Fail(fmt.Errorf("%s panicked: %v", stage, p)).by(plugin)
		}
	}()
	return run().by(plugin)
}

// workload is the label for panics in the functions of Config.Workload.
const workload = "Workload"

// panicked counts a panic, and reports where it came from.
func (s *Scheduler) panicked(plugin, stage string, value any) {
	s.panics.WithLabelValues(plugin).Inc()
	s.log.Error("a stage panicked", zap.String("plugin", plugin), zap.String("stage", stage), zap.Any("panic", value), zap.ByteString("stack", debug.Stack()))
}

// newPanics initializes every plugin's counter to zero, so that the first panic shows as an increase.
func newPanics(plugins []Plugin) *prometheus.CounterVec {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "keelson_scheduler_panics_total", Help: "Stages that panicked, by plugin; Workload are the functions of Config.Workload.",
	}, []string{"plugin"})
	v.WithLabelValues(workload)
	for _, p := range plugins {
		v.WithLabelValues(p.Name())
	}
	return v
}

// register registers the metrics with Config.Metrics. The returned function unregisters them.
func (s *Scheduler) register() (end func(), err error) {
	if s.cfg.Metrics == nil {
		return func() {}, nil
	}
	if err := s.cfg.Metrics.Register(s.metrics); err != nil {
		return nil, fmt.Errorf("scheduler: Config: Metrics: %w: several schedulers need a registerer each, or labels (prometheus.WrapRegistererWith)", err)
	}
	return func() { s.cfg.Metrics.Unregister(s.metrics) }, nil
}

// report tells the user about a plugin failure that cannot keep the unit waiting, because it came too late or at another extension point.
func (s *Scheduler) report(obj kind.Instance, v *Verdict) {
	if v != nil {
		s.recorder.Event(obj, corev1.EventTypeWarning, corev1.PodReasonSchedulerError, "%s", v.failure())
	}
}

// unit converts an object of any of the workload's kinds, or returns a verdict that explains why it cannot. The object is a caller's,
// and the unit is never bound.
func (s *Scheduler) unit(obj kind.Instance) (*Unit, *Verdict) {
	k, err := s.kindOf(obj)
	if err != nil {
		return nil, Fail(err)
	}
	u, v := s.unitOf(k, obj)
	if u != nil {
		u.Tried = true
	}
	return u, v
}

// unitOf converts an object whose kind is known.
func (s *Scheduler) unitOf(k *unitKind, obj kind.Instance) (u *Unit, v *Verdict) {
	var err error
	v = s.calls.call(workload, "Pod", func() *Verdict { u, err = k.unit(obj); return nil })
	if err != nil {
		return nil, Fail(err)
	}
	if v == nil {
		for _, name := range s.answered {
			delete(u.Requests.Others, name) // the map is this unit's own
		}
		if name := u.Requests.dropNegative(); name != "" && u.target() == "" {
			return u, Fail(fmt.Errorf("it requests a negative amount of %s: want 0 or more", name))
		}
		u.namespace = s.cache.namespace(u.key.Namespace)
		v = s.joinGang(u)
	}
	if v == nil && u.target() == "" && !u.finished() { // a bound unit must keep its resources, whatever its traits
		if err := u.checkTraits(); err != nil {
			return u, Fail(err)
		}
	}
	return u, v
}

// target converts an object, or returns a verdict that explains why it cannot.
func (s *Scheduler) target(obj kind.Instance) (t *Target, v *Verdict) {
	if v := wrongKind(s.cfg.Workload.Targets, obj); v != nil {
		return nil, v
	}
	var err error
	v = s.calls.call(workload, "Node", func() *Verdict { t, err = s.cfg.Workload.target(obj); return nil })
	if err != nil {
		return nil, Fail(err)
	}
	return t, v
}

func wrongKind(want *kind.Kind, obj kind.Instance) *Verdict {
	if got := reflect.TypeOf(obj); got != want.GoType() {
		return Fail(fmt.Errorf("want a %s, not a %s", want.Name, got))
	}
	return nil
}
