package plane

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/private"
)

// factTimeout bounds each request that gathers facts.
const factTimeout = time.Second

// newKeeper adds the keeper of the list of problems to a term's manager.
func (c *Core) newKeeper(t *Term) (*problems.Keeper, error) {
	m := t.Manager
	anyHeld, err := c.enrollments.WatchHeld(m)
	if err != nil {
		return nil, err
	}
	gather := func(ctx context.Context) problems.Facts {
		facts := c.ownFacts(ctx)
		facts.Reports = append(facts.Reports, c.reportsOfOthers(ctx, facts.Members)...)
		facts.Troubles = m.Troubles()
		facts.Requests = c.requestTroubles(ctx)
		facts.FailingGateways = c.agents.Evidence.FailingGateways(time.Now())
		facts.Leader, facts.Scheduling = c.Store.Name(), t.schedulingFailures()
		if t.gateways != nil {
			facts.HTTPS = t.gateways.CertificateTroubles()
		}
		if anyHeld() {
			ctx, cancel := context.WithTimeout(ctx, factTimeout)
			defer cancel()
			facts.Enrollments, _ = c.enrollments.Held(ctx) // the store's problems are in the facts
		}
		return facts
	}
	private.Of(m).Troubled = c.alert
	return problems.NewKeeper(m, problems.Config{
		Kinds: c.judgedKinds(), Facts: gather, Store: c.Store, Target: c.eventTarget, Logger: c.log.Named("problems"), Metrics: c.Metrics,
		OnDemand: c.Transient != nil, StableUntil: c.factsStableUntil, Alerts: c.alerts,
	})
}

// schedulingFailures returns the units, other than pods, that a plugin of any of the term's schedulers keeps failing.
func (t *Term) schedulingFailures() (all []problems.SchedulingFailure) {
	for _, s := range append(slices.Collect(maps.Values(t.pools)), t.Scheduler) {
		if s == nil {
			continue
		}
		for _, f := range private.Of(s).Failing(problems.SchedulingPatience) {
			unit := problems.ObjectOf(f.Kind, f.Object.GetNamespace(), f.Object.GetName())
			all = append(all, problems.SchedulingFailure{Unit: unit, Why: f.Why, Since: f.Since})
		}
	}
	return all
}

// eventTarget returns a problem's object, or a reference to it if it is gone. The cluster and its members have the leader Lease instead,
// which keeps their events out of the namespace default.
func (c *Core) eventTarget(o adminapi.ProblemObject) kind.Instance {
	k, served := kind.Lease.Kind(), c.Server.Kinds().Resources()
	at := slices.IndexFunc(served, func(each *kind.Kind) bool { return each.String() == o.Resource })
	if at < 0 || o.Resource == problems.MemberResource {
		o.Namespace, o.Name = "kube-system", LeaderLease
	} else {
		k = served[at].Stored()
	}
	target := &metav1.PartialObjectMetadata{
		TypeMeta:   metav1.TypeMeta{APIVersion: k.APIVersion(), Kind: k.Name},
		ObjectMeta: metav1.ObjectMeta{Namespace: o.Namespace, Name: o.Name},
	}
	ctx, cancel := context.WithTimeout(context.Background(), factTimeout)
	defer cancel()
	if obj, err := client.For(c.As("apiserver"), kind.Untyped(k)).Get(ctx, o.Namespace, o.Name, client.Cached()); err == nil {
		target.UID = obj.GetUID()
	}
	return target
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

// ownFacts returns the facts that any member can gather. It probes the other members.
func (c *Core) ownFacts(ctx context.Context) problems.Facts {
	facts := problems.Facts{Founders: membership.Founders(ctx, c.Store), UnreportedAgents: c.agents.Unreported()}
	members, _ := membership.List(ctx, c.Store) // Health reports a store that has stopped
	for _, m := range members {
		facts.Members = append(facts.Members, adminapi.Member(m))
	}
	facts.Gateways = c.listGateways(ctx)
	facts.Reports = []problems.Report{c.report(linesOf(c.Health()))}
	if c.Credentials != nil {
		facts.CARotation, _ = c.Credentials.Rotation()
	}
	ctx, cancel := context.WithTimeout(ctx, factTimeout)
	defer cancel()
	facts.HeldRuns = c.agents.HeldRuns(ctx)
	return facts
}

func (c *Core) report(health []string) problems.Report {
	r := problems.Report{
		Member: c.memberName(), Health: health, Certificates: c.certificates(), Backups: c.backups.status.Load(),
		Outages: c.outages.recent(),
	}
	if status, err := c.Store.Status(context.Background()); err == nil { // from memory
		r.DiskFree, r.StoreBytes = max(status.DiskFree, 0), status.Bytes
	}
	return r
}

// ownHealth returns the lines of Health that the other members do not have.
func (c *Core) ownHealth() []string {
	return slices.DeleteFunc(linesOf(errors.Join(c.misdials.health(), c.Failures.Err())), func(line string) bool {
		component, _, _ := strings.Cut(line, ":")
		return slices.Contains(backupComponents, component)
	})
}

func linesOf(err error) []string {
	if err == nil {
		return []string{}
	}
	return strings.Split(err.Error(), "\n")
}

// reportsOfOthers omits the members that do not respond, or that run an earlier release.
func (c *Core) reportsOfOthers(ctx context.Context, members []adminapi.Member) []problems.Report {
	if len(members) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, factTimeout)
	defer cancel()
	reports := make([]problems.Report, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.Name != c.memberName() {
			asking.Go(func() { _ = c.askMember(ctx, m.Name, reportPath, &reports[i]) }) // the member's probe reports the cause
		}
	}
	asking.Wait()
	return slices.DeleteFunc(reports, func(r problems.Report) bool { return r.Member == "" })
}
