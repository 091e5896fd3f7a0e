package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/adminapi/problems"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
)

// serveExplanation reports what the controllers and the scheduler think of an object. Like the dashboard, it takes the verb explain, and
// leaves out what concerns objects that the user cannot read.
func (c *Core) serveExplanation(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	resource, namespace, name := query.Get("resource"), query.Get("namespace"), query.Get("name")
	served := c.Server.Kinds().Resources()
	at := slices.IndexFunc(served, func(k *kind.Kind) bool { return k.String() == resource })
	if at < 0 || name == "" || resource == "secrets" { // a controller's error could quote a value
		return nil, fmt.Errorf("%w: resource is %q and name is %q: want a served resource other than secrets, such as jobs.example.com, "+
			"and the name of one of its objects", clusterpki.ErrInvalid, resource, name)
	}
	k := served[at].Stored()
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
	if !c.leads(c.term.Load()) {
		return c.explainElsewhere(ctx)
	}
	attempts, err := c.ExplainObject(ctx, obj)
	if err != nil {
		return nil, err
	}
	e := adminapi.Explanation{Controllers: []string{}, Placement: c.placement(ctx, user, k, obj)}
	e.LastFailure = c.agents.LastFailure(k, obj)
	list, err := c.listProblems(ctx, problems.Query{Object: problems.ObjectOf(k, namespace, name)})
	if err != nil {
		return nil, err
	}
	e.Problems = append(list.Current, list.Ended...)
	for _, a := range attempts {
		superseded := e.Placement != nil && (a.Controller == "scheduler" || a.Message == "" && a.Err == "" && a.Running.IsZero())
		if !superseded && c.mayRead(ctx, user, a, k, obj) {
			e.Controllers = append(e.Controllers, a.String())
		}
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

// mayRead reports whether a user who can read obj may see an attempt. That names no API group, so every kind of its name counts.
func (c *Core) mayRead(ctx context.Context, user authn.User, a controller.Attempt, k *kind.Kind, obj kind.Instance) bool {
	if a.Kind == k.Name && a.Object == controller.KeyOf(obj) {
		return true
	}
	return a.Kind != "Secret" && !slices.ContainsFunc(c.Server.Kinds().Resources(), func(other *kind.Kind) bool {
		return other.Name == a.Kind && !c.allows(ctx, attributes(user, "get", other, a.Object.Namespace, a.Object.Name))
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
func (c *Core) placement(ctx context.Context, user authn.User, k *kind.Kind, obj kind.Instance) *adminapi.Placement {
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
	if c.allows(ctx, attributes(user, "list", k, "", "")) {
		p.ReservedFor = e.ReservedFor
	}
	if !c.allows(ctx, attributes(user, "list", targets, "", "")) {
		return p
	}
	for _, t := range e.Targets {
		target := adminapi.Target{Name: t.Target, Fits: t.Fits}
		for _, verdict := range t.Reasons {
			target.Reasons = append(target.Reasons, verdict.Reason)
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
	switch w := c.cfg.Scheduler.Workload; {
	case w.Units != nil && w.Units.Is(k):
		return w.Targets
	case w.Units == nil && k.Is(kind.Pod.Kind()):
		return kind.Node.Kind()
	}
	return nil
}
