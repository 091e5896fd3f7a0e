package plane

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
)

// Problem has the fields of controlplane.Problem.
type Problem struct {
	Cause, Severity           string
	Resource, Namespace, Name string
	Message, Remedy           string
	Since, Ended              time.Time
}

// Problems returns the current and the recently ended problems.
func (c *Core) Problems(ctx context.Context) (current, ended []Problem, _ error) {
	if err := c.Ready(ctx); err != nil {
		return nil, nil, err
	}
	list, err := c.diagnosis.List(ctx, problems.Query{Refresh: true})
	convert := func(from []adminapi.Problem) (to []Problem) {
		for _, p := range from {
			to = append(to, Problem{
				Cause: p.Cause, Severity: string(p.Severity),
				Resource: p.Object.Resource, Namespace: p.Object.Namespace, Name: p.Object.Name,
				Message: p.Message, Remedy: c.Wording().Text(p.Remedy), Since: p.Since, Ended: p.Ended,
			})
		}
		return to
	}
	return convert(list.Current), convert(list.Ended), err
}

// judgedKinds returns the kinds whose objects can have problems.
func (c *Core) judgedKinds() (kinds problems.Kinds) {
	var known []*kind.Kind                                  // kinds whose problems are already evaluated
	waiting := []*kind.Kind{c.cfg.Scheduler.Workload.Units} // units that are waiting or have failed are expected not to be ready
	for _, pool := range c.cfg.Agents {
		kinds.Machines, known, waiting = append(kinds.Machines, pool.Kind), append(known, pool.Kind), append(waiting, pool.Units)
		for _, units := range pool.Runs {
			declared := units.Untyped()
			kinds.Units, known = append(kinds.Units, declared), append(known, declared.Kind.Kind(), declared.Sets)
			if pool.UnavailableSetsWarn {
				kinds.TenantSets = append(kinds.TenantSets, declared.Sets)
			}
		}
	}
	if c.Serves("nodes") {
		kinds.Machines, known = append(kinds.Machines, kind.Node.Kind()), append(known, kind.Node.Kind())
	}
	for _, k := range []*kind.Kind{kind.Pod.Kind(), kind.Deployment.Kind(), kind.StatefulSet.Kind(), kind.DaemonSet.Kind()} {
		if c.Serves(k.String()) {
			kinds.Others, known = append(kinds.Others, k), append(known, k)
		}
	}
	for _, k := range c.cfg.Kinds {
		listed := hasResource(known, k) || hasResource(waiting, k)
		if !listed && k.Hub == nil && problems.MayHaveConditions(k) {
			kinds.Others, known = append(kinds.Others, k), append(known, k)
		}
	}
	known = append(known, kind.Event.Kind(), kind.Lease.Kind()) // they change all the time
	kinds.Rest = slices.DeleteFunc(c.Kinds.Resources(), func(k *kind.Kind) bool { return hasResource(known, k) })
	kinds.Custom = func() []*kind.Kind {
		return slices.DeleteFunc(c.Server.Kinds().Resources(), func(k *kind.Kind) bool {
			_, isFixed := c.Kinds.Find(k)
			return isFixed
		})
	}
	return kinds
}

func hasResource(kinds []*kind.Kind, k *kind.Kind) bool {
	return slices.ContainsFunc(kinds, func(other *kind.Kind) bool { return other != nil && other.GroupResource() == k.GroupResource() })
}
