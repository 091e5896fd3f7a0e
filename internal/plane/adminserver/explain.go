package adminserver

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/scheduler"
)

// explainQuery names an object, and what a user may see of its placement. Members of different releases exchange it.
type explainQuery struct {
	Object     adminapi.ProblemObject `json:"object"`
	Others     bool                   `json:"others,omitempty"`  // the names of other units, which can be in any namespace
	Targets    bool                   `json:"targets,omitempty"` // the verdicts
	MaxTargets int                    `json:"maxTargets,omitempty"`
}

// serveExplanation reports the controllers' and the scheduler's view of an object. It requires the verb explain, and omits information
// about objects that the user cannot read.
func (u *Units) serveExplanation(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	resource, namespace, name := query.Get("resource"), query.Get("namespace"), query.Get("name")
	k := u.storedKind(resource)
	if k == nil || name == "" || resource == "secrets" { // a controller's error could quote a value
		return nil, fmt.Errorf("%w: resource is %q and name is %q: want a served resource other than secrets, such as jobs.example.com, "+
			"and the name of one of its objects", clusterpki.ErrInvalid, resource, name)
	}
	limit, err := strconv.ParseUint(cmp.Or(query.Get("targets"), strconv.Itoa(math.MaxInt32)), 10, 31)
	if err != nil {
		return nil, fmt.Errorf("%w: targets is %q: want the most verdicts to return", clusterpki.ErrInvalid, query.Get("targets"))
	}
	if !k.Namespaced {
		namespace = ""
	}

	if err := u.require(r, attributes(user, "explain", k, namespace, name), "the verb explain on "+resource); err != nil {
		return nil, err
	}
	ctx = audit.With(ctx, nil) // the record is for the decision above
	obj, err := client.For(u.ClientFor(user), kind.Untyped(k)).Get(ctx, namespace, name)
	if err != nil {
		return nil, err
	}

	// The leader reports everything that the query allows, so the permissions for the placement are checked here.
	q := explainQuery{Object: problems.ObjectOf(k, namespace, name), MaxTargets: int(limit)}
	if targets := u.targetsOf(k, obj); targets != nil {
		q.Others = u.allows(ctx, attributes(user, "list", k, "", ""))
		q.Targets = u.allows(ctx, attributes(user, "list", targets, "", ""))
	}
	whole, err := u.askExplanation(ctx, q)
	if err != nil && !u.leads() {
		servers, err := u.MemberURLs(ctx) // the client may reach the leader itself, even one of an earlier release
		return adminapi.Explanation{Elsewhere: servers}, err
	} else if err != nil {
		return nil, err
	}

	v := u.problems.newViewer(user)
	v.decisions[q.Object] = true // the user has just read it
	list, err := v.listWithInherited(ctx, problems.Query{Object: q.Object})
	if err != nil {
		return nil, err
	}
	e := adminapi.Explanation{Controllers: []string{}, Placement: whole.Placement, LastFailure: u.Pools.LastFailure(k, obj)}
	e.Requests = whole.Requests
	e.Problems, e.Incomplete = v.redact(ctx, slices.Concat(list.Current, list.Inherited, list.Ended)), list.Incomplete
	for i, a := range whole.Attempts {
		if u.mayRead(ctx, user, a, q.Object) {
			e.Controllers, e.Attempts = append(e.Controllers, whole.Controllers[i]), append(e.Attempts, a)
		}
	}
	return e, nil
}

// storedKind returns the storage version of a served resource, or nil.
func (u *Units) storedKind(resource string) *kind.Kind {
	for _, k := range u.Served().Resources() {
		if k.String() == resource {
			return k.Stored()
		}
	}
	return nil
}

// explanation returns the placement of an object, and the attempts for it and all of its dependents.
func (u *Units) explanation(ctx context.Context, q explainQuery) (e adminapi.Explanation, _ error) {
	k := u.storedKind(q.Object.Resource)
	if k == nil {
		return e, fmt.Errorf("%w: %s is not served", clusterpki.ErrInvalid, q.Object.Resource)
	}
	obj, err := client.For(u.Client, kind.Untyped(k)).Get(ctx, q.Object.Namespace, q.Object.Name)
	if err != nil {
		return e, err
	}
	attempts, err := u.Explainer.ExplainObject(ctx, obj)
	if err != nil {
		return e, err
	}
	e.Placement = u.placement(ctx, k, obj, q)
	e.Requests = u.Gateways.ExplainRequests(q.Object)
	for _, a := range attempts {
		isQuiet := a.Message == "" && a.Err == "" && a.Running.IsZero()
		if e.Placement != nil && (a.Controller == "scheduler" || isQuiet) {
			continue
		}
		e.Controllers = append(e.Controllers, a.String())
		e.Attempts = append(e.Attempts, adminapi.Attempt{
			Controller: a.Controller, Kind: a.Kind, Namespace: a.Object.Namespace, Name: a.Object.Name, Began: a.Began,
			Message: a.Message, Error: a.Err, Failures: a.Failures, Pending: !a.Running.IsZero() || !a.Queued.IsZero(),
		})
	}
	return e, nil
}

// mayRead reports whether a user who can read obj may see an attempt. An attempt names no API group, so every kind with its name counts.
func (u *Units) mayRead(ctx context.Context, user authn.User, a adminapi.Attempt, obj adminapi.ProblemObject) bool {
	if a.Kind == obj.Kind && a.Namespace == obj.Namespace && a.Name == obj.Name {
		return true
	}
	return a.Kind != "Secret" && !slices.ContainsFunc(u.Served().Resources(), func(other *kind.Kind) bool {
		return other.Name == a.Kind && !u.allows(ctx, attributes(user, "get", other, a.Namespace, a.Name))
	})
}

// placement returns nil unless obj is a unit that waits for a scheduler.
func (u *Units) placement(ctx context.Context, k *kind.Kind, obj kind.Instance, q explainQuery) *adminapi.Placement {
	targets := u.targetsOf(k, obj)
	if targets == nil {
		return nil
	}
	if why, outside := u.Pools.OutsideQueue(k, obj); outside {
		if why == "" {
			return nil
		}
		return &adminapi.Placement{Message: why}
	}
	e, err := u.Explainer.Explain(ctx, obj)
	if err != nil || e.Bound != "" {
		return nil
	}
	p := &adminapi.Placement{Message: cmp.Or(e.Message, "it fits, and is waiting to be bound"), Position: e.Position}
	if q.Others {
		p.ReservedFor = e.ReservedFor
	}
	s, err := u.Scheduler(ctx, u.Pools.PoolOf(obj))
	if err != nil || !q.Targets {
		return p
	}
	p.TargetResource, p.OmittedTargets = targets.String(), max(0, len(e.Targets)-q.MaxTargets)
	if p.OmittedTargets > 0 {
		slices.SortStableFunc(e.Targets, func(a, b scheduler.TargetVerdict) int { return len(a.Reasons) - len(b.Reasons) })
	}
	snapshot := s.Snapshot()
	for _, t := range e.Targets[:len(e.Targets)-p.OmittedTargets] {
		target := adminapi.Target{Name: t.Target, Fits: t.Fits}
		for _, verdict := range t.Reasons {
			target.Reasons, target.Plugins = append(target.Reasons, verdict.Reason), append(target.Plugins, verdict.Plugin)
		}
		if machine, ok := snapshot.Target(t.Target); ok && !t.Fits {
			target.Shortages = shortages(e.Requests, machine)
		}
		if q.Others {
			target.Victims = t.Victims
		}
		p.Targets = append(p.Targets, target)
	}
	return p
}

// targetsOf returns the kind on which the objects of k are placed, or nil.
func (u *Units) targetsOf(k *kind.Kind, obj kind.Instance) *kind.Kind {
	for _, a := range u.Agents {
		for _, units := range a.Runs {
			if units.Untyped().Kind.Kind().Is(k) && u.Pools.PoolOf(obj) == a.Kind.String() {
				return a.Kind
			}
		}
	}
	w := u.Workload
	places := func(w scheduler.Workload) bool { return w.Units != nil && w.Units.Is(k) }
	switch {
	case places(w), slices.ContainsFunc(w.More, places):
		return cmp.Or(w.Targets, kind.Node.Kind())
	case w.Units == nil && k.Is(kind.Pod.Kind()):
		return kind.Node.Kind()
	}
	return nil
}
