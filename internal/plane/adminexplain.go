package plane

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
	"github.com/keelson-dev/keelson/apiserver/authz"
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
func (c *Core) serveExplanation(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	resource, namespace, name := query.Get("resource"), query.Get("namespace"), query.Get("name")
	k := c.storedKind(resource)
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
	if err := c.require(r, attributes(user, "explain", k, namespace, name), "the verb explain on "+resource); err != nil {
		return nil, err
	}
	ctx = audit.With(ctx, nil) // the record is for the decision above
	obj, err := client.For(c.ClientFor(user), kind.Untyped(k)).Get(ctx, namespace, name)
	if err != nil {
		return nil, err
	}
	q := explainQuery{Object: problems.ObjectOf(k, namespace, name), MaxTargets: int(limit)}
	if targets := c.targetsOf(k, obj); targets != nil {
		q.Others = c.allows(ctx, attributes(user, "list", k, "", ""))
		q.Targets = c.allows(ctx, attributes(user, "list", targets, "", ""))
	}
	whole, err := fromLeader(ctx, c, explainPath, q, c.explanation)
	if err != nil && !c.leads(c.term.Load()) {
		return c.explainElsewhere(ctx) // the client may reach the leader itself, even one of an earlier release
	} else if err != nil {
		return nil, err
	}
	v := c.newViewer(user)
	v.decisions[q.Object] = true // the user has just read it
	list, err := v.listWithInherited(ctx, problems.Query{Object: q.Object})
	if err != nil {
		return nil, err
	}
	e := adminapi.Explanation{Controllers: []string{}, Placement: whole.Placement, LastFailure: c.agents.LastFailure(k, obj)}
	e.Requests = whole.Requests
	e.Problems, e.Incomplete = v.redact(ctx, slices.Concat(list.Current, list.Inherited, list.Ended)), list.Incomplete
	for i, a := range whole.Attempts {
		if c.mayRead(ctx, user, a, q.Object) {
			e.Controllers, e.Attempts = append(e.Controllers, whole.Controllers[i]), append(e.Attempts, a)
		}
	}
	return e, nil
}

// storedKind returns the storage version of a served resource, or nil.
func (c *Core) storedKind(resource string) *kind.Kind {
	for _, k := range c.Server.Kinds().Resources() {
		if k.String() == resource {
			return k.Stored()
		}
	}
	return nil
}

// explanation returns the placement of an object, and the attempts for it and all of its dependents.
func (c *Core) explanation(ctx context.Context, q explainQuery) (e adminapi.Explanation, _ error) {
	k := c.storedKind(q.Object.Resource)
	if k == nil {
		return e, fmt.Errorf("%w: %s is not served", clusterpki.ErrInvalid, q.Object.Resource)
	}
	obj, err := client.For(c.As("apiserver"), kind.Untyped(k)).Get(ctx, q.Object.Namespace, q.Object.Name)
	if err != nil {
		return e, err
	}
	attempts, err := c.ExplainObject(ctx, obj)
	if err != nil {
		return e, err
	}
	e.Placement = c.placement(ctx, k, obj, q)
	e.Requests = c.explainRequests(q.Object)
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

func attributes(user authn.User, verb string, k *kind.Kind, namespace, name string) authz.Attributes {
	return authz.Attributes{User: user, Verb: verb, Group: k.Group, Version: k.Version, Resource: k.Plural, Namespace: namespace, Name: name}
}

func (c *Core) allows(ctx context.Context, a authz.Attributes) bool {
	d, err := c.Server.Authorize(ctx, a)
	return err == nil && d.Allowed
}

// mayRead reports whether a user who can read obj may see an attempt. An attempt names no API group, so every kind with its name counts.
func (c *Core) mayRead(ctx context.Context, user authn.User, a adminapi.Attempt, obj adminapi.ProblemObject) bool {
	if a.Kind == obj.Kind && a.Namespace == obj.Namespace && a.Name == obj.Name {
		return true
	}
	return a.Kind != "Secret" && !slices.ContainsFunc(c.Server.Kinds().Resources(), func(other *kind.Kind) bool {
		return other.Name == a.Kind && !c.allows(ctx, attributes(user, "get", other, a.Namespace, a.Name))
	})
}

func (c *Core) explainElsewhere(ctx context.Context) (adminapi.Explanation, error) {
	servers, err := c.Servers(ctx)
	if err != nil {
		return adminapi.Explanation{}, err
	}
	status, err := c.Store.Status(ctx)
	for _, m := range status.Members {
		// Members that joined by token share the API's port. Those on a loopback address are not among Servers.
		if url := "https://" + m.Addr; c.cfg.Member == nil && m.Name != status.Name && !slices.Contains(servers, url) {
			servers = append(servers, url)
		}
	}
	return adminapi.Explanation{Elsewhere: servers}, err
}

// placement returns nil unless obj is a unit that waits for a scheduler.
func (c *Core) placement(ctx context.Context, k *kind.Kind, obj kind.Instance, q explainQuery) *adminapi.Placement {
	targets := c.targetsOf(k, obj)
	if targets == nil {
		return nil
	}
	if why, outside := c.agents.OutsideQueue(k, obj); outside {
		if why == "" {
			return nil
		}
		return &adminapi.Placement{Message: why}
	}
	e, err := c.Explain(ctx, obj)
	if err != nil || e.Bound != "" {
		return nil
	}
	p := &adminapi.Placement{Message: cmp.Or(e.Message, "it fits, and is waiting to be bound"), Position: e.Position}
	if q.Others {
		p.ReservedFor = e.ReservedFor
	}
	s, err := c.schedulerOf(ctx, c.agents.PoolOf(obj))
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
func (c *Core) targetsOf(k *kind.Kind, obj kind.Instance) *kind.Kind {
	for _, a := range c.cfg.Agents {
		for _, units := range a.Runs {
			if units.Untyped().Kind.Kind().Is(k) && c.agents.PoolOf(obj) == a.Kind.String() {
				return a.Kind
			}
		}
	}
	w := c.cfg.Scheduler.Workload
	places := func(w scheduler.Workload) bool { return w.Units != nil && w.Units.Is(k) }
	switch {
	case places(w), slices.ContainsFunc(w.More, places):
		return cmp.Or(w.Targets, kind.Node.Kind())
	case w.Units == nil && k.Is(kind.Pod.Kind()):
		return kind.Node.Kind()
	}
	return nil
}
