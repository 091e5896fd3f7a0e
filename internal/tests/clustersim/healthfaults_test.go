package clustersim_test

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

const (
	// progressDeadline is that of all sets, by default. An outage that comes within deadlineMargin of it may have exceeded it.
	progressDeadline = 10 * time.Minute
	deadlineMargin   = time.Minute

	// electionTime is an outage that no ordered set has ever mistaken for a lasting one.
	electionTime = 55 * time.Second

	casualtyJudged = "rollout that had to complete without a machine"
)

// sickenReplica returns a fault of one running unit, which is likelier to hit one that gets requests.
func sickenReplica(f flaw) func(*service) {
	return func(s *service) {
		a := s.apps[0]
		s.excused = s.leftToServedCheck
		q := &request{target: target{app: a}, through: pick(s.rand, s.entrances.open()...), port: "http"}
		s.send(q) // it also wakes a unit
		victim := q.receiver.Load()
		if serving := s.record.serving(a); len(serving) > 0 && s.rand.IntN(4) == 0 {
			victim = pick(s.rand, serving...)
		}
		if victim == nil { // the request check reports that
			return
		}
		s.sicken(victim, s.drawProgram(f))
		s.wait(s.span())
		s.cure(victim)
		s.sleep(5 * time.Second)
	}
}

// showsInProof reports whether the first units of a program fail their proof, whatever the clients do.
func (a *app) showsInProof(p program) bool {
	margin := time.Second
	if p.Flaw == turnsUnready {
		margin = unreadyDelay
	}
	return !p.Flaw.needsRequests() && (p.Delay == 0 || p.Delay+margin < a.proof())
}

func rollOutBad(f flaw) func(*service) {
	return func(s *service) {
		bad := s.drawTemplate(f)
		for _, a := range s.apps {
			if a.showsInProof(bad) {
				s.keep(a, a.budget(), 0)
			}
		}
		s.excused = func(q *request) bool {
			return q.app.budget() == 0 || (!q.app.showsInProof(bad) && s.leftToServedCheck(q))
		}
		s.maxDelay = 5 * time.Second // enough to wake a good unit
		s.tryTemplate(bad)
		s.release(pick(s.rand, 0, 0, 2), "") // an undo, or a fix
	}
}

// tryTemplate releases a bad template, and returns when the operator has noticed its flaw.
func (s *service) tryTemplate(bad program) {
	began := time.Now()
	s.releaseProgram(1, bad)
	s.wait(bad.Delay)
	unnoticed := s.span()
	if s.rand.IntN(4) > 0 { // the operator first follows the rollout for long enough to see a bad unit moved twice
		unnoticed += 2*s.apps[0].proof() + 2*s.timeout + 2*reportTime
	}
	s.wait(unnoticed)
	for _, a := range s.apps {
		if !a.showsInProof(bad) {
			s.judgeBadRollout(a, bad, began)
		}
	}
}

func (s *service) rollOutAsleep() {
	s.pauseClients(15 * time.Second)
	rollOutBad(neverReady)(s)
}

func (s *service) rollOutHarmful() {
	a, bad := s.apps[0], s.drawTemplate(harmsMachine)
	ctx, cancel := context.WithCancel(s.using)
	defer cancel()
	if a.showsInProof(bad) {
		s.users.Go(func() { s.record.watchBudget(ctx, a, a.budget(), 0) })
	}
	s.excused = excuseAll // good units share the machines
	s.history.setFaulty(true)
	s.harmful.Store(true)
	s.tryTemplate(bad)
	surge, unavailable := a.limits()
	if harmed := len(s.record.silences()); a.showsInProof(bad) && harmed > surge+unavailable {
		s.verdict.reportf(machinesCheck, a, "%d machines are cut off, want at most %d", harmed, surge+unavailable)
	}
	cancel() // machines that return stop the units that were moved
	s.harmful.Store(false)
	s.release(0, "")
	s.repair()
}

// duringRollout returns a random time that is likely to fall into a good rollout that begins now.
func (s *service) duringRollout() time.Duration {
	a := s.apps[0]
	length := a.proof() + time.Duration(a.size())*time.Second
	if a.spec.MinReadySeconds > 0 || a.has("ordered") {
		surge, unavailable := a.limits()
		length = a.proof() * time.Duration(max(1, a.size()/(surge+unavailable)))
	}
	return upTo(s.rand, length)
}

// overlap lets a fault last for a span. If release is not nil, it comes at a random moment of that, or the fault at one of its rollout.
func (s *service) overlap(release, begin, end func()) {
	if release != nil && s.rand.IntN(4) == 0 {
		release()
		release = nil
		s.wait(s.duringRollout())
	}
	length := s.span()
	begin()
	if release != nil {
		before := upTo(s.rand, length)
		s.wait(before)
		release()
		length -= before
	}
	s.wait(length)
	end()
}

// dependency is something that all versions of all apps need.
type dependency string

const (
	forReadiness dependency = "probes"
	forRequests  dependency = "requests"
)

// failDependency causes an outage. release may be nil. began is called when it begins.
func (s *service) failDependency(d dependency, release, began func()) {
	failing := &s.outage
	if d == forRequests {
		failing = &s.dependencyFails
	}
	s.excused = s.leftToServedCheck
	s.overlap(release, func() {
		s.verdict.tellf(nil, "a dependency fails all %s", d)
		s.strikeApps()
		s.outagePeriod.from = time.Now()
		failing.Store(true)
		began()
	}, func() {
		s.verdict.tellf(nil, "the outage ends")
		s.outagePeriod.until = time.Now().Add(3 * time.Second) // for the next probes
		failing.Store(false)
	})
}

func outageOf(d dependency) func(*service) {
	return func(s *service) {
		s.failDependency(d, nil, s.keepBudgets)
		s.sleep(10 * time.Second)
	}
}

func rollOutGoodIn(d dependency) func(*service) {
	return func(s *service) {
		if d == forRequests { // units that are not ready need not be kept
			s.keepBudgets()
		}
		s.failDependency(d, func() { s.release(1, "") }, func() {})
		s.retryAfterDeadline(s.outagePeriod.from) // an outage holds a good template until then
	}
}

// rollOutBadIn applies a template that never serves while all units fail, as in an election.
func rollOutBadIn(d dependency) func(*service) {
	return func(s *service) {
		a, f := s.apps[0], neverReady
		if !a.has("probes") || s.rand.IntN(3) == 0 {
			f = failsAtOnce
		}
		ctx, cancel := context.WithCancel(s.using)
		defer cancel()
		began := func() { s.keepMembers(ctx, a) }
		if d == forRequests {
			s.keepBudgets()
			began = func() {}
		}
		s.failDependency(d, func() { s.release(1, f) }, began)
		s.wait(a.proof() + 5*time.Second)
		cancel()
		s.release(0, "")
	}
}

// keepMembers demands a set's budget of good units during an outage that begins now, and until ctx is canceled. One member or machine may
// try the template, and the others once the outage has lasted the progress deadline.
func (s *service) keepMembers(ctx context.Context, a *app) {
	least := a.budget()
	if a.has("per-agent") {
		least = min(least, a.size()-1)
	}
	for c, limit := range map[check]time.Duration{budgetCheck: electionTime, oneMemberCheck: progressDeadline - reportTime} {
		s.users.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			s.record.watch(ctx, c, a, least, 0)
		})
	}
}

// retryAfterDeadline does what the manual advises for a rollout that a fault may have held beyond its deadline.
func (s *service) retryAfterDeadline(since time.Time) {
	for _, a := range s.apps {
		if a.has("unit") || a.has("array") || time.Since(since)+2*a.proof() < progressDeadline-deadlineMargin {
			continue
		}
		s.verdict.tellf(a, "pause and resume the rollout")
		for _, paused := range []bool{true, false} {
			_, err := client.For(s.client(), unitSets).Mutate(s.ctx, "default", a.name, func(set *unitSet) error {
				set.Spec.Paused = paused
				return nil
			})
			s.must("pause or resume "+a.name, err)
			s.sleep(2 * time.Second)
		}
	}
}

// provoke returns a trigger in which one client provokes errors, with or without a good rollout. No other client may suffer.
func provoke(rollsOut bool) func(*service) {
	return func(s *service) {
		var release func()
		if rollsOut {
			release = func() { s.release(1, "") }
		}
		s.keepBudgets()
		ctx, cancel := context.WithCancel(s.using)
		defer cancel()
		s.overlap(release, func() { s.startProvoker(ctx, s.apps[0]) }, func() {})
		if rollsOut && s.rand.IntN(2) == 0 {
			s.settle(progressCheck) // while it continues
		}
	}
}

// switchOffInRollout powers off a machine at a random moment of a good rollout, and more often of one that it has just reached.
func (s *service) switchOffInRollout() {
	a, m := s.apps[0], pick(s.rand, s.machines...)
	s.release(1, "")
	s.wait(s.duringRollout())
	if s.rand.IntN(3) > 0 {
		m = s.busyMachine()
	}
	began, length := time.Now(), s.span()
	s.cutPower(m)
	s.excused = excuseAll // the rollout replaces the units that the requests could wait for
	if bound := s.timeout + a.rolloutTime(); length > bound {
		s.wait(bound)
		s.checkCompleteWithout(a, m)
	}
	s.wait(time.Until(began.Add(length)))
	s.repair()
	s.retryAfterDeadline(began)
}

// checkCompleteWithout checks that a rollout has completed, unless the casualties on a machine that is off may take up its budget.
func (s *service) checkCompleteWithout(a *app, m *machine) {
	_, unavailable := a.limits()
	if a.has("ordered") || s.history.countPlaced(m.name, 1) >= max(1, unavailable) { // an ordered set waits for any member
		return
	}
	s.count(casualtyJudged, 1)
	s.await(casualtyCheck, a, reportTime, func(ctx context.Context) error {
		set, err := client.For(s.client(), unitSets).Get(ctx, "default", a.name)
		if err != nil {
			return err
		}
		old := slices.DeleteFunc(s.record.serving(a), func(in *instance) bool { return in.unit.Spec.Version > 0 })
		if len(old) > 0 || set.Status.StableRevision != set.Status.Revision {
			err = fmt.Errorf("%s is off, the stable revision is %d of %d, and the old units are %v",
				m.name, set.Status.StableRevision, set.Status.Revision, old)
		}
		return err
	})
}

// countPlaced returns how many units of a version have ever been bound to an agent.
func (h *unitHistory) countPlaced(name string, version int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	units := map[types.UID]bool{}
	for key, b := range h.bindings {
		if b.unit.Status.Agent == name && b.unit.Spec.Version == version && b.unit.Labels[agent.SetLabel] != "" {
			units[key.uid] = true
		}
	}
	return len(units)
}
