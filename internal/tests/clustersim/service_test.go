package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	onlyTriggers = flag.String("triggers", "", "the triggers of TestService, separated by commas, or all; each gets a seed by default")
	onlyFeatures = flag.String("features", "", "the shape and the features of the only app of TestService, such as ordered,data")
	strict       = flag.Bool("strict", false, "ignore "+knownFailuresFile)
)

const (
	triggered    = "trigger: "
	knownFailure = "known failure: "
)

func TestService(t *testing.T) {
	chosen, count := chooseTriggers(t)
	var known []string
	if !*strict {
		known = knownFailures(t)
	}
	requireSimulatedDials(t)
	var covered coverage
	totals, done := runSeeds(t, cmp.Or(*seeds, count), func(sim *simulation) {
		s := newService(sim, chosen[(sim.seed-1)%uint64(len(chosen))])
		s.run(s.operate, s.history.checkBindings)
		s.verdict.pronounce(s.trigger.name, known)
		for _, a := range s.apps {
			covered.add(a)
		}
	})
	if done >= 10 && *onlyTriggers == "" && *onlyFeatures == "" {
		require.Greater(t, totals[requestJudged], totals[requestServed]/4, "the triggers excuse most requests")
	}
	requireFaultsFired(t, totals)
	requireStatusJudged(t, totals, done)
	t.Log(&covered)
	for _, line := range known {
		if _, name, _ := strings.Cut(line, " "); totals[triggered+name] > 0 && totals[knownFailure+line] == 0 {
			t.Logf("the known failure %q has not occurred", line)
		}
	}
}

// requireFaultsFired guards the checks of health against being vacuous, in runs that are long enough to exclude chance.
func requireFaultsFired(t *testing.T, totals map[string]int) {
	const enough = 8
	sickReplicas := 0
	for _, trigger := range triggers {
		ran := totals[triggered+trigger.name]
		if trigger.health && trigger.name != variedRollout && ran >= enough {
			require.Positive(t, totals[faultFired+trigger.name], "the fault of %s never took effect", trigger.name)
		}
		if strings.HasPrefix(trigger.name, "replica-") {
			sickReplicas += ran
		}
	}
	if sickReplicas >= enough && *onlyFeatures == "" {
		require.Positive(t, totals[roomJudgedSick], "no request was judged while a replica was sick")
	}
}

// chooseTriggers checks the flags. It returns the triggers among which the seeds take turns, and the default number of seeds.
func chooseTriggers(t *testing.T) (chosen []trigger, count uint64) {
	chosen = slices.Clone(triggers)
	if *onlyTriggers != "" && *onlyTriggers != "all" {
		names := strings.Split(*onlyTriggers, ",")
		require.Subset(t, triggerNames(), names, "-triggers")
		chosen = slices.DeleteFunc(chosen, func(t trigger) bool { return !slices.Contains(names, t.name) })
	}
	if *onlyFeatures != "" {
		names := strings.Split(*onlyFeatures, ",")
		require.Contains(t, namesOf(shapes), names[0], "-features must begin with a shape")
		require.Subset(t, namesOf(features), names[1:], "-features")
		chosen = slices.DeleteFunc(chosen, func(t trigger) bool { return !t.accepts(names) })
		require.NotEmpty(t, chosen, "-features: they exclude each other, or the triggers exclude them")
	}
	if *onlyTriggers == "" {
		return chosen, testenv.Size[uint64](t, 3, 21)
	}
	return chosen, uint64(len(chosen))
}

// service is the scenario in which clients use apps on a fleet while one trigger happens.
type service struct {
	*fleet
	infrastructure
	trigger   trigger
	apps      []*app
	record    *serviceRecord
	verdict   *verdict
	entrances entrances
	culprits  culprits
	traffic   traffic

	using context.Context // of the clients, and of the checks that run beside them
	users sync.WaitGroup

	quiet   atomic.Bool // the clients pause
	outage  atomic.Bool // all readiness probes fail
	harmful atomic.Bool // harmsMachine has its effect

	dependencyFails atomic.Bool // all requests fail

	newRelease atomic.Bool // members that start declare needsOfNewRelease

	// Only the main goroutine uses these. By default, every request must succeed.
	targets     []target
	triggeredAt time.Time
	excused     func(*request) bool
	maxDelay    time.Duration // 0 means any

	outagePeriod period // of a dependency, including the time to notice its end
	reconnecting period // after a long outage of the control plane
}

func newService(sim *simulation, t trigger) *service {
	s := &service{fleet: newFleet(sim), trigger: t, verdict: &verdict{sim: sim}, excused: func(*request) bool { return false }}
	s.service, s.record = s, newServiceRecord(s)
	s.timeout, s.lifetime = 20*time.Second, 0                           // as by default, a loss takes longer than the proof of a template
	s.servers = s.servers[:cmp.Or(t.members, pick(s.rand, 1, 1, 1, 3))] // one takes half of the CPU time
	s.drawInfrastructure()
	s.test += " -strict -triggers " + t.name
	if *onlyFeatures != "" {
		s.test += " -features " + *onlyFeatures
		s.apps = []*app{newApp(append(strings.Split(*onlyFeatures, ","), strings.Fields(t.with)...))}
	} else {
		s.apps = t.drawApps(s.rand)
	}
	s.traffic.gap = pick[time.Duration](s.rand, 1, 1, 1, 1, 1, 1, 1, 15) * time.Second
	s.traffic.run = 5
	if t.traffic {
		s.traffic.gap = pick[time.Duration](s.rand, 500, 1000, 3000) * time.Millisecond
		s.apps[0].vary(s.rand, len(agentNames))
	}
	if t.health {
		s.traffic.run = pick(s.rand, 5, 100, 100)
		s.traffic.gap = pick[time.Duration](s.rand, 300, 1000, 1000, 1000, 3000, 15000) * time.Millisecond
		agents := pick(s.rand, 3, 5, 7, 7, 7)
		for _, a := range s.apps {
			a.vary(s.rand, agents)
			if t.slow && s.rand.IntN(4) > 0 {
				a.slowDown(s.rand)
			}
		}
	}
	return s
}

func (s *service) appOf(u *unit) *app {
	return s.apps[slices.IndexFunc(s.apps, func(a *app) bool { return a.name == u.Spec.Program.App })]
}

func (s *service) uses(feature string) bool {
	return slices.ContainsFunc(s.apps, func(a *app) bool { return a.has(feature) })
}

func (s *service) operate() {
	defer s.startRemoteGateway()()
	var stopUsers context.CancelFunc
	s.using, stopUsers = context.WithCancel(s.ctx)
	defer stopUsers()
	s.addAgents()
	s.deploy()
	if s.sleep(3*time.Second + upTo(s.rand, 5*time.Second)); s.ctx.Err() != nil {
		return
	}
	s.sampleStatus()
	s.sendBurst()
	s.verdict.tellf(nil, "TRIGGER: %s (members: %d, requests up to %v apart)", s.trigger.name, len(s.servers), s.traffic.gap)
	s.triggeredAt = time.Now()
	s.trigger.run(s)
	s.count(triggered+s.trigger.name, 1)
	recovered := s.settle(recoveryCheck)
	if recovered {
		s.excuseLapsedRenewals()
		s.awaitCalm()
		s.outliveCertificates()
	}
	stopUsers()
	s.users.Wait()
	s.judgeCertificates()
	s.judgeStatus()
	s.judgeRequests()
	s.verdict.attribute(budgetCheck, reconnectCheck, s.reconnecting)
	if s.trigger.health {
		for _, a := range s.apps {
			s.checkServed(a)
		}
	}
	s.checkSpared()
	if recovered {
		s.checkAwake()
		if s.trigger.health || s.trigger.traffic {
			s.checkCounts(s.apps[0])
		}
		s.checkReachable()
	}
}

// addAgents starts the agents that the apps have beyond those of every fleet.
func (s *service) addAgents() {
	for len(s.machines) < s.apps[0].agents {
		s.addMachine(string(rune('a' + len(s.machines)))).start()
	}
	for _, m := range s.machines[len(agentNames):] {
		s.eventually(m.name+" becomes ready", startBound, func(ctx context.Context) error {
			w, err := client.For(s.client(), workers).Get(ctx, "", m.name)
			if err == nil && !takesUnits(w) {
				return errors.New("it takes no units")
			}
			return err
		})
	}
}

// deploy creates the apps, and starts their clients.
func (s *service) deploy() {
	for _, a := range s.apps {
		s.verdict.tellf(nil, "create %s", a)
		s.must("create "+a.name, a.create(s.ctx, s.client()))
	}
	for _, a := range s.apps {
		settled := func(ctx context.Context) error { return a.settled(ctx, s.client()) }
		if !a.has("array") && !s.eventually(a.name+" starts", startBound+a.readyTime(), settled) {
			return
		}
		t := target{app: a}
		if a.has("unit") {
			if t.unit = s.awaitProgram(a); t.unit == nil {
				return
			}
		}
		if a.has("claim") {
			s.claim(s.using, a)
			s.eventually(a.name+" has its spares again", startBound+a.readyTime(), settled)
		}
		s.startClient(s.using, t)
	}
}

// awaitProgram returns the first unit of an app whose program has begun, or nil. An agent stores a start before it makes it.
func (s *service) awaitProgram(a *app) (u *unit) {
	s.eventually(a.name+" runs", startBound, func(context.Context) error {
		begun := s.record.find(func(in *instance) bool { return in.app == a })
		if len(begun) == 0 {
			return errors.New("no program has begun")
		}
		u = begun[0].unit
		return nil
	})
	return u
}

// claim claims a unit, which its tenant uses until ctx is canceled.
func (s *service) claim(ctx context.Context, a *app) {
	request := agent.ClaimRequest{Namespace: "default", Set: a.name, Wait: 30 * time.Second}
	u, err := agent.Claim(s.ctx, s.client(), agent.Units[*unit]{Kind: daemons, Sets: unitSets.Kind()}, request, nil)
	if s.must("claim a unit", err) {
		s.startClient(ctx, target{a, u})
	}
}

// await is like eventually, but only reports a breach.
func (s *service) await(c check, a *app, bound time.Duration, condition func(context.Context) error) (held bool) {
	deadline := time.Now().Add(bound)
	s.eventually(string(c), 2*bound, func(ctx context.Context) error {
		err := condition(ctx)
		if held = err == nil; !held && time.Now().After(deadline) {
			s.verdict.reportf(c, a, "after %v: %v", bound, err)
			return nil
		}
		return err
	})
	return held
}

// settle reports whether all apps eventually match their specs.
func (s *service) settle(c check) bool {
	all := true
	for _, a := range s.apps {
		all = s.await(c, a, settleBound+a.readyTime(), func(ctx context.Context) error { return a.settled(ctx, s.client()) }) && all
	}
	return all
}

// keep demands a number of good units from now on.
func (s *service) keep(a *app, least int, patience time.Duration) {
	s.users.Go(func() { s.record.watchBudget(s.using, a, least, patience) })
}

func (s *service) keepBudgets() {
	for _, a := range s.apps {
		s.keep(a, a.budget(), 0)
	}
}

// checkSpared checks that the units that the trigger must spare have stopped only to sleep.
func (s *service) checkSpared() {
	for _, in := range s.record.find(func(in *instance) bool { return in.stopped.Load() != nil && !in.stoppedWith(agent.ErrAsleep) }) {
		if end := in.stopped.Load(); s.trigger.spares != nil && !in.app.has("array") && s.trigger.spares(s.record.latest(in.unit.UID)) {
			s.verdict.reportAtf(end.at, undisturbedCheck, in.app, "%s was stopped: %v", in, end.cause)
		}
	}
}

// checkReachable checks that every target serves through every gateway.
func (s *service) checkReachable() {
	for _, t := range s.targets {
		if t.app.has("array") {
			continue
		}
		s.await(recoveryCheck, t.app, noticeBound, func(context.Context) error {
			for _, e := range s.entrances.open() {
				q := &request{target: t, through: e, port: "http"}
				if s.send(q); q.err != nil {
					return fmt.Errorf("%s: %w", q, q.err)
				}
			}
			return nil
		})
	}
}
