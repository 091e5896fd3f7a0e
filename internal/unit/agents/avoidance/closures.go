package avoidance

import (
	"context"
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// closureController ends the pauses and closures of agents, and copies the closures to their objects. The scheduler does not wait for that
// write, so it avoids a broken agent even while the store is full.
type closureController struct {
	*fleet.Pool
	env      fleet.Env
	failures *Tracker
}

// AddTo registers the tracker's controller. It returns the function to call for each change of a declared unit.
func (t *Tracker) AddTo(m *controller.Manager, p *fleet.Pool, env fleet.Env) (func(d *fleet.Declared, old, unit kind.Instance), error) {
	r := closureController{p, env, t}
	t.reset()
	r.env.Agents.OnChange(func(old, obj kind.Instance) {
		r.failures.trackAgent(old, obj, old == nil || !rungroup.IsClosed(m.Leading())) // a leader's later annotations are its own
	})
	concerned := func(old, obj kind.Instance) bool {
		return old == nil || obj == nil || agent.Ready(old) != agent.Ready(obj) || closuresText(old) != closuresText(obj)
	}
	queue, err := controller.New(m, "agentclosures-"+r.Resource, r, controller.Config{MaxDelay: pause},
		controller.For(kind.Untyped(r.Kind), concerned))
	return func(d *fleet.Declared, old, unit kind.Instance) {
		if name := (runs{d, t}).trackRuns(old, unit); name != "" {
			queue.Enqueue(controller.Key{Name: name})
		}
	}, err
}

// Reconcile implements controller.Reconciler.
func (r closureController) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	closures, next, reopened := r.failures.advance(key.Name, time.Now())
	if reopened != nil {
		reopened()
	}
	result, text := controller.Result{RequeueAfter: next}, ""
	if len(closures) > 0 {
		data, _ := json.Marshal(closures) // cannot fail
		text = string(data)
	}
	obj, exists := r.env.Agents.Get("", key.Name)
	if !exists || closuresText(obj) == text {
		return result, nil
	}
	var before map[string]agentapi.Closure
	_, err := client.For(r.env.Client, kind.Untyped(r.Kind)).Mutate(ctx, "", key.Name, func(now kind.Instance) error {
		before = agentapi.Closures(closuresText(now))
		now.SetAnnotations(fleet.With(now.GetAnnotations(), agentapi.ClosedAnnotation, text))
		return nil
	})
	if err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	for namespace, c := range closures {
		if c.Count != before[namespace].Count {
			r.env.Recorder.Event(obj, corev1.EventTypeWarning, "AgentClosed",
				"Closed to new %s until %s: they fail here and work on other agents",
				agentapi.DescribeUnits(namespace), c.Until.Format(time.RFC3339))
		}
	}
	return result, nil
}

func closuresText(obj kind.Instance) string { return obj.GetAnnotations()[agentapi.ClosedAnnotation] }

// trackAgent records a change of an agent's object. An agent that goes offline may come back repaired, so its streaks end.
func (t *Tracker) trackAgent(old, obj kind.Instance, adopt bool) {
	switch ready := obj != nil && agent.Ready(obj); {
	case ready && adopt:
		for namespace, c := range agentapi.Closures(closuresText(obj)) {
			t.lock(namespace).adopt(obj.GetName(), c, time.Now())
			t.unlock()
		}
	case !ready && old != nil && agent.Ready(old):
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, h := range t.namespaces {
			h.endStreak(old.GetName())
		}
	}
}

// advance returns an agent's closures by namespace, the time until the next closure or pause ends, and the field reopened.
func (t *Tracker) advance(agentName string, now time.Time) (_ map[string]agentapi.Closure, next time.Duration, reopened func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	closures := map[string]agentapi.Closure{}
	for namespace, h := range t.namespaces {
		h.advance(agentName, now)
		bar, barred := h.barred[agentName]
		if left := bar.Until.Sub(now); barred && (next == 0 || left < next) {
			next = left
		}
		if bar.Count > 0 {
			closures[namespace] = agentapi.Closure{Until: bar.Until.UTC().Truncate(time.Second), Count: bar.Count}
		}
	}
	return closures, next, t.reopened
}
