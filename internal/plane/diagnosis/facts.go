package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// BackupComponents are the lines of Health that a member publishes to the others.
var BackupComponents = []string{adminapi.BackupProblem, adminapi.RetentionProblem, adminapi.RestoreProblem}

// factTimeout bounds each request that gathers facts.
const factTimeout = time.Second

// NewKeeper adds the keeper of the list of problems to a leadership term's manager. The term's schedulers and monitor may be nil.
func (s *Service) NewKeeper(m *controller.Manager, schedulers []*scheduler.Scheduler, monitor *gateways.Monitor) (*problems.Keeper, error) {
	anyHeld, err := s.cfg.Enrollments.WatchHeld(m)
	if err != nil {
		return nil, err
	}

	gather := func(ctx context.Context) problems.Facts {
		facts := s.ownFacts(ctx)
		facts.Reports = append(facts.Reports, s.reportsOfOthers(ctx, facts.Members)...)
		facts.Troubles = m.Troubles()
		facts.Requests = s.cfg.Gateways.RequestTroubles(ctx)
		facts.FailingGateways = s.cfg.Pools.Evidence.FailingGateways(time.Now())
		facts.Leader, facts.Scheduling = s.cfg.Store.Name(), schedulingFailures(schedulers)
		if monitor != nil {
			facts.HTTPS = monitor.CertificateTroubles()
		}
		if anyHeld() {
			ctx, cancel := context.WithTimeout(ctx, factTimeout)
			defer cancel()
			facts.Enrollments, _ = s.cfg.Enrollments.Held(ctx) // the store's problems are in the facts
		}
		return facts
	}

	private.Of(m).Troubled = func() { rungroup.Notify(s.cfg.Alerts) }
	return problems.NewKeeper(m, problems.Config{
		Kinds: s.cfg.Judged(), Facts: gather, Store: s.cfg.Store, Target: s.eventTarget, Logger: s.cfg.Logger, Metrics: s.cfg.Metrics,
		OnDemand: s.cfg.OnDemand, StableUntil: s.factsStableUntil, Alerts: s.cfg.Alerts,
	})
}

// schedulingFailures returns the units, other than pods, that a plugin of any of the schedulers keeps failing.
func schedulingFailures(schedulers []*scheduler.Scheduler) (all []problems.SchedulingFailure) {
	for _, s := range schedulers {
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
func (s *Service) eventTarget(o adminapi.ProblemObject) kind.Instance {
	k, served := kind.Lease.Kind(), s.cfg.Served().Resources()
	at := slices.IndexFunc(served, func(each *kind.Kind) bool { return each.String() == o.Resource })
	if at < 0 || o.Resource == problems.MemberResource {
		o.Namespace, o.Name = "kube-system", membership.LeaderLease
	} else {
		k = served[at].Stored()
	}
	target := &metav1.PartialObjectMetadata{
		TypeMeta:   metav1.TypeMeta{APIVersion: k.APIVersion(), Kind: k.Name},
		ObjectMeta: metav1.ObjectMeta{Namespace: o.Namespace, Name: o.Name},
	}
	ctx, cancel := context.WithTimeout(context.Background(), factTimeout)
	defer cancel()
	if obj, err := client.For(s.cfg.Client, kind.Untyped(k)).Get(ctx, o.Namespace, o.Name, client.Cached()); err == nil {
		target.UID = obj.GetUID()
	}
	return target
}

// ownFacts returns the facts that any member can gather. It probes the other members.
func (s *Service) ownFacts(ctx context.Context) problems.Facts {
	facts := problems.Facts{Founders: membership.Founders(ctx, s.cfg.Store), UnreportedAgents: s.cfg.Pools.Unreported()}
	members, _ := membership.List(ctx, s.cfg.Store) // Health reports a store that has stopped
	for _, m := range members {
		facts.Members = append(facts.Members, adminapi.Member(m))
	}
	facts.Gateways = s.cfg.Gateways.List(ctx)
	facts.Reports = []problems.Report{s.OwnReport()}
	if s.cfg.Credentials != nil {
		facts.CARotation, _ = s.cfg.Credentials.Rotation()
	}
	ctx, cancel := context.WithTimeout(ctx, factTimeout)
	defer cancel()
	facts.HeldRuns = s.cfg.Pools.HeldRuns(ctx)
	return facts
}

// OwnReport returns the state of this member.
func (s *Service) OwnReport() problems.Report { return s.report(linesOf(s.cfg.Health())) }

func (s *Service) report(health []string) problems.Report {
	r := problems.Report{
		Member: s.memberName(), Health: health, Certificates: s.certificates(), Backups: s.cfg.Backups(),
		Outages: s.outages.recent(),
	}
	if status, err := s.cfg.Store.Status(context.Background()); err == nil { // from memory
		r.DiskFree, r.StoreBytes = max(status.DiskFree, 0), status.Bytes
	}
	return r
}

func (s *Service) memberName() string { return cmp.Or(s.cfg.Store.Name(), store.FirstMember) }

func (s *Service) certificates() (all []adminapi.Certificate) {
	if s.cfg.Credentials == nil {
		return nil
	}
	s.cfg.Credentials.Expiries(func(name string, at time.Time, due bool) {
		all = append(all, adminapi.Certificate{Name: name, Expires: at.UTC(), Due: due})
	})
	slices.SortFunc(all, func(a, b adminapi.Certificate) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// ownHealth returns the lines of Health that the other members do not have.
func (s *Service) ownHealth() []string {
	return slices.DeleteFunc(linesOf(s.cfg.OwnHealth()), func(line string) bool {
		component, _, _ := strings.Cut(line, ":")
		return slices.Contains(BackupComponents, component)
	})
}

func linesOf(err error) []string {
	if err == nil {
		return []string{}
	}
	return strings.Split(err.Error(), "\n")
}

// reportsOfOthers omits the members that do not respond, or that run an earlier release.
func (s *Service) reportsOfOthers(ctx context.Context, members []adminapi.Member) []problems.Report {
	if len(members) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, factTimeout)
	defer cancel()
	reports := make([]problems.Report, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.Name != s.memberName() {
			asking.Go(func() { _ = s.peers.Ask(ctx, m.Name, reportPath, &reports[i]) }) // the member's probe reports the cause
		}
	}
	asking.Wait()
	return slices.DeleteFunc(reports, func(r problems.Report) bool { return r.Member == "" })
}
