package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
)

const (
	maxAttempts = 20
	maxVerdicts = 50
)

// explainer is implemented by keelson.Cluster and controlplane.ControlPlane. Its methods check no permissions.
type explainer interface {
	Kinds() *kind.Set
	Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error)
	ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error)
	Targets(ctx context.Context) ([]*scheduler.Target, error)
}

// why is what the controllers and the scheduler report about an object.
type why struct {
	Attempts  []attempt
	Placement *placement
	Note      string // why there is no report
}

type attempt struct {
	Controller, Object, Link string
	Message                  string
	Tone                     tone
	Failures                 int
	Began                    time.Time
}

// placement is the scheduler's view of a unit that is not bound.
type placement struct {
	Message  string
	Target   *resource // nil if the viewer cannot list the targets
	Verdicts []verdict
	Omitted  int
}

type verdict struct {
	scheduler.TargetVerdict
	Link      string
	Shortages []string
}

// explainable returns an object if the viewer has the verb explain on it. It returns nil if the dashboard cannot explain its kind.
func (v *viewer) explainable(ctx context.Context, r *resource, namespace, name string) (kind.Instance, error) {
	if v.explainer == nil || r.Name() == "secrets" { // a controller's error could quote a value
		return nil, nil
	}
	k, ok := v.explainer.Kinds().ByResource(schema.GroupVersionResource{Group: r.Group, Version: r.Version, Resource: r.Plural})
	if !ok {
		return nil, nil
	}
	var explained struct{ Object json.RawMessage }
	if err := v.get(ctx, r.path(namespace, name)+"?explain=true", &explained); err != nil {
		return nil, err
	}
	return k.DecodeJSON(explained.Object, false)
}

func (v *viewer) why(ctx context.Context, p *page, o *objectPage) (w why) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	e, r := v.explainer, p.Resource
	obj, err := v.explainable(ctx, r, o.Namespace, o.Name)
	switch {
	case apierrors.IsForbidden(err):
		return why{Note: "To see what the controllers and the scheduler report, you need the verb explain on " + r.Name() + "."}
	case err != nil:
		return why{Note: err.Error()}
	case obj == nil:
		return w
	}
	attempts, err := e.ExplainObject(ctx, obj)
	if err != nil {
		return why{Note: err.Error()}
	}
	// Explain fails for a kind that the scheduler does not place. A pod says itself whether it is bound, which saves the work.
	if spec, _ := o.object.Object["spec"].(map[string]any); r.custom() || r.Name() == "pods" && spec["nodeName"] == nil {
		if explanation, err := e.Explain(ctx, obj); err == nil && explanation.Bound == "" {
			w.Placement = v.placement(ctx, p, explanation)
		}
	}
	for _, a := range attempts[:min(len(attempts), maxAttempts)] {
		if a.Controller == "scheduler" && w.Placement != nil {
			continue
		}
		if out, ok := v.attempt(ctx, p, o, a); ok && out.Tone != good {
			w.Attempts = append(w.Attempts, out)
		}
	}
	return w
}

// attempt reports false if the viewer cannot read the object that a is about.
func (v *viewer) attempt(ctx context.Context, p *page, o *objectPage, a controller.Attempt) (attempt, bool) {
	out := attempt{Controller: a.Controller, Message: a.Message, Tone: warning, Failures: a.Failures, Began: a.Began}
	switch {
	case a.Err != "":
		out.Message, out.Tone = a.Err, bad
	case a.Message != "":
	case !a.Running.IsZero() || !a.Queued.IsZero():
		out.Message, out.Tone = "A reconcile is queued or running.", neutral
	default:
		out.Tone = good
	}
	if a.Kind == p.Resource.Kind && a.Object.Namespace == o.Namespace && a.Object.Name == o.Name {
		return out, true
	}
	// An attempt names no API group, so the viewer must be able to read every object that it can refer to.
	for _, r := range v.resources.filter(func(r *resource) bool { return r.Kind == a.Kind && r.Name() != "secrets" }) {
		if err := v.get(ctx, r.path(a.Object.Namespace, a.Object.Name), &struct{}{}); err == nil {
			out.Object, out.Link = a.Kind+" "+a.Object.Name, p.ObjectLink(r, a.Object.Namespace, a.Object.Name)
		} else if !apierrors.IsNotFound(err) {
			return out, false
		}
	}
	return out, out.Link != ""
}

// placement keeps the verdicts on targets that the viewer can list. Preemption victims can be in any namespace.
func (v *viewer) placement(ctx context.Context, p *page, e *scheduler.Explanation) *placement {
	out := &placement{Message: cmp.Or(e.Message, "It fits, and is waiting to be bound.")}
	candidates := v.resources.named("nodes")
	if p.Resource.custom() { // the scheduler does not say of which kind its targets are
		candidates = append(v.resources.filter(func(r *resource) bool { return r.custom() && !r.Namespaced && r != p.Resource }), candidates...)
	}
	targets := v.targets(ctx)
	for _, l := range v.listAll(ctx, candidates, "") {
		if l.err != nil {
			continue
		}
		var verdicts []verdict
		for _, t := range e.Targets {
			i, ok := slices.BinarySearchFunc(l.table.rows, &row{name: t.Target}, compareNames)
			if !ok {
				continue
			}
			found := verdict{TargetVerdict: t}
			if target := targets[l.table.rows[i].uid]; target != nil && !t.Fits {
				found.Shortages = shortages(e.Requests, target)
			}
			verdicts = append(verdicts, found)
		}
		if len(verdicts) > len(out.Verdicts) {
			out.Target, out.Verdicts = l.resource, verdicts
		}
	}
	slices.SortFunc(out.Verdicts, func(a, b verdict) int { // the nearest misses first
		return cmp.Or(len(a.Reasons)-len(b.Reasons), compareNaturally(a.Target, b.Target))
	})
	out.Omitted = max(0, len(out.Verdicts)-maxVerdicts)
	out.Verdicts = out.Verdicts[:len(out.Verdicts)-out.Omitted]
	_, err := v.readTable(ctx, p.Resource.path("", "")+"?limit=1", nil)
	for i := range out.Verdicts {
		t := &out.Verdicts[i]
		if t.Link = p.ObjectLink(out.Target, "", t.Target); err != nil {
			t.Victims = nil
		}
	}
	return out
}
