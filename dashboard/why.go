package dashboard

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

const (
	maxAttempts = 20
	maxVerdicts = 50
)

// why is what the controllers and the scheduler report about an object.
type why struct {
	Attempts  []attempt
	Omitted   int // further attempts
	Placement *placement
	Requests  []string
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
	adminapi.Target
	Link string
}

// explain returns what the command explain shows, with at most a number of verdicts. The server leaves out what the viewer cannot read.
func (v *viewer) explain(ctx context.Context, r *resource, namespace, name string, verdicts int) (e adminapi.Explanation, _ error) {
	query := url.Values{"resource": {r.Name()}, "namespace": {namespace}, "name": {name}, "targets": {strconv.Itoa(verdicts)}}
	err := v.report(ctx, adminapi.ExplainPath, query, &e)
	return e, err
}

func (v *viewer) why(ctx context.Context, p *page, o *objectPage) (w why) {
	e, err := v.explain(ctx, p.Resource, o.Namespace, o.Name, maxVerdicts)
	switch {
	case apierrors.IsBadRequest(err), apierrors.IsNotFound(err): // there is none for Secrets, or for the kinds of another API server
		return w
	case apierrors.IsForbidden(err):
		return why{Note: "To see what the controllers and the scheduler report, you need the verb explain on " + p.Resource.Name() + "."}
	case err != nil:
		return why{Note: err.Error()}
	case e.Elsewhere != nil:
		return why{Note: "The member that runs the controllers does not respond. Try the command explain."}
	case e.Placement != nil:
		w.Placement = v.placement(p, e.Placement)
	}
	w.Requests = e.Requests
	news := slices.DeleteFunc(e.Attempts, func(a adminapi.Attempt) bool { return a.Error == "" && a.Message == "" && !a.Pending })
	news, w.Omitted = first(news, maxAttempts)
	for _, a := range news {
		w.Attempts = append(w.Attempts, v.attempt(ctx, p, o, a))
	}
	return w
}

func (v *viewer) attempt(ctx context.Context, p *page, o *objectPage, a adminapi.Attempt) attempt {
	out := attempt{Controller: a.Controller, Message: a.Message, Tone: warning, Failures: a.Failures, Began: a.Began}
	if a.Error != "" {
		out.Message, out.Tone = a.Error, bad
	} else if a.Message == "" {
		out.Message, out.Tone = "A reconcile is queued or running.", neutral
	}
	if a.Kind == p.Resource.Kind && a.Namespace == o.Namespace && a.Name == o.Name {
		return out
	}
	out.Object = a.Kind + " " + a.Name
	for _, r := range v.resources.filter(func(r *resource) bool { return r.Kind == a.Kind }) { // an attempt names no API group
		if v.get(ctx, r.path(a.Namespace, a.Name), &struct{}{}) == nil {
			out.Link = p.ObjectLink(r, a.Namespace, a.Name)
		}
	}
	return out
}

func (v *viewer) placement(p *page, reported *adminapi.Placement) *placement {
	out := &placement{Message: reported.Message, Target: v.resources.byName(reported.TargetResource), Omitted: reported.OmittedTargets}
	if out.Target == nil || out.Target.Namespaced { // a verdict names no namespace
		return out
	}
	for _, t := range reported.Targets {
		out.Verdicts = append(out.Verdicts, verdict{Target: t, Link: p.ObjectLink(out.Target, "", t.Name)})
	}
	slices.SortFunc(out.Verdicts, func(a, b verdict) int { // the nearest misses first
		return cmp.Or(len(a.Reasons)-len(b.Reasons), compareNaturally(a.Name, b.Name))
	})
	return out
}
