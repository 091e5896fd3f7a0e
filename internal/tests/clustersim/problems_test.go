package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

const (
	// problemBound is how long something may fail before a problem names it, and calmBound how long that may outlast the recovery.
	problemBound = time.Minute
	calmBound    = 5 * time.Minute

	// The status is sampled often while a trigger begins, and then every samplePeriod at most.
	samplePeriod = 20 * time.Second

	// Clients are failing if more than a tenth of their requests do, and at least leastFailures, in each failureWindow.
	failureWindow = problemBound / 3
	leastFailures = 3

	calmJudged      = "status that had to show no problem"
	clientsJudged   = "status that had to explain failing clients"
	longBreakdown   = "breakdown that lasted long enough for a sample"
	breakdownJudged = "status that had to name broken infrastructure"
)

// plannedTriggers are the operations during which nothing is wrong. The others are faults, or leave a member down, an agent cordoned or a
// unit without a place, which are problems even if they are intended.
const plannedTriggers = "rollout rollout-varied rollout-exclusive rollout-data scale scale-in-use claims last-start eviction " +
	"unit-restart set-restart set-restart-data traffic-polls"

// standingAdvice matches the warnings about how the simulated cluster is set up, which are true at all times.
var standingAdvice = regexp.MustCompile(`^(no backups are scheduled|members that would found a second cluster)`)

// unavailableUnits matches the problems of a set that lacks available units.
var unavailableUnits = regexp.MustCompile(`UnitsUnavailable|no available unit`)

const unownedData = "data that nothing owns"

// infrastructure is the part of a service that concerns controllers, the remote gateway and problems.
type infrastructure struct {
	loops       loopFaults
	commandsRun atomic.Int32
	samples     []statusSample // owned by sampleStatus until the clients have stopped

	// Only the main goroutine uses these.
	hasGateway   bool // in its own process
	gatewayDir   string
	gatewayToken string
	gatewayRuns  []*gatewayRun
	breakdowns   []breakdown
	calmFrom     time.Time // from which nothing is wrong; zero if that never was so
}

// statusSample is one status that the operator was shown.
type statusSample struct {
	began, ended time.Time
	problems     []shownProblem // without standingAdvice
	err          error
	culprits     []string // of the faults so far
	lost         []string // members, agents and the quorum
}

func (x *statusSample) String() string {
	if x.err != nil {
		return fmt.Sprintf("status fails: %v", x.err)
	}
	return fmt.Sprintf("status shows %+v", x.problems)
}

// breakdown is a time during which a part of the infrastructure did not work, whether or not clients noticed.
type breakdown struct {
	check       check
	what        string
	names       []string // a problem must mention one
	isFailure   bool     // a warning is not enough
	from, until time.Time
}

// suffer lets a fault that has just begun last for a random time.
func (s *service) suffer(b breakdown) {
	d := s.span()
	s.verdict.tellf(nil, "%s, for %v", b.what, d.Round(time.Second))
	b.check, b.from = problemCheck, time.Now()
	s.wait(d)
	b.until = time.Now()
	s.breakdowns = append(s.breakdowns, b)
	if d > problemBound+2*samplePeriod {
		s.count(longBreakdown, 1)
	}
}

func (s *service) takeSample(ctx context.Context) statusSample {
	x := statusSample{began: time.Now()}
	x.problems, x.err = s.listProblems(ctx)
	x.problems = slices.DeleteFunc(x.problems, func(p shownProblem) bool { return standingAdvice.MatchString(p.Message) })
	x.ended, x.culprits = time.Now(), s.culprits.list()
	return x
}

// sampleStatus checks that there is no problem yet, and then records the status for as long as the clients run.
func (s *service) sampleStatus() {
	s.judgeCalm(s.takeSample(s.ctx))
	start, machines, r := time.Now(), slices.Clone(s.machines), rand.New(rand.NewPCG(s.seed, 50))
	s.users.Go(func() {
		for {
			sleep(s.using, min(upTo(r, 3*time.Second)+time.Since(start)/2, samplePeriod))
			lost := s.lostParts(machines)
			x := s.takeSample(s.using)
			if s.using.Err() != nil {
				return
			}
			if x.lost = lost; !errors.Is(x.err, errNoMember) {
				s.samples = append(s.samples, x)
			}
		}
	})
}

// lostParts returns the agents and members that are down or cut off, and the word quorum if a running member has none.
func (s *service) lostParts(machines []*machine) (names []string) {
	for _, m := range machines {
		if peer := s.net.peerOf(m.host); peer == "" || !s.net.passes(m.host, peer) {
			names = append(names, m.name)
		}
	}
	for i := range s.servers {
		m, reached := &s.servers[i], 0
		for j := range s.servers {
			if other := &s.servers[j]; other.running.Load() != nil && (other == m || s.net.passes(m.host, other.host)) {
				reached++
			}
		}
		if m.running.Load() == nil {
			names = append(names, m.name)
		} else if 2*reached <= len(s.servers) {
			names = append(names, m.name, "quorum")
		}
	}
	return names
}

// awaitCalm checks that the problems end after the recovery.
func (s *service) awaitCalm() {
	s.count(calmJudged, 1)
	calm := func(ctx context.Context) error {
		x := s.unfounded(s.takeSample(ctx))
		passes := func(p shownProblem) bool { return !strings.HasPrefix(p.Message, unownedData) } // judgeCalm reports the others
		if x.err != nil || slices.ContainsFunc(x.problems, passes) {
			return fmt.Errorf("nothing is wrong, but %s", &x)
		}
		return nil
	}
	if s.await(falseAlarmCheck, s.apps[0], calmBound, calm) {
		s.calmFrom = time.Now().Add(problemBound) // a problem may also begin late
	}
}

// unfounded returns a sample without the problems that have a reason although no fault is going on.
func (s *service) unfounded(x statusSample) statusSample {
	afterFault := !s.triggeredAt.IsZero() && !hasWord(plannedTriggers, s.trigger.name)
	x.problems = slices.DeleteFunc(slices.Clone(x.problems), func(p shownProblem) bool {
		switch {
		case strings.HasPrefix(p.Message, unownedData): // it waits for an operator's order
			return afterFault
		case mentions(p.Message, "cordoned"): // that trigger leaves it so
			return afterFault && s.trigger.name == "cordon-rollout"
		case strings.HasPrefix(p.Message, "units that gateways avoid"):
			return s.namesOnlyUnitsThatWereIll(p.Message, x.began)
		case strings.HasPrefix(p.Message, "units in a crash loop"):
			return afterFault && s.namesOnlyUnitsThatHaveFailed(p.Message, x.began)
		case strings.HasPrefix(p.Message, "sets in a crash loop"):
			return afterFault && s.namesOnlySetsThatHaveLostUnits(p.Message, x.began)
		}
		return false
	})
	return x
}

// namesOnlyUnitsThatWereIll reports whether a gateway may still avoid the units in a message. It learns only from requests, so it may
// confirm a suspicion after a pause of the clients.
func (s *service) namesOnlyUnitsThatWereIll(message string, at time.Time) bool {
	const reportedFor = 3*time.Minute + 30*time.Second // after the latest failure, by the gateway and then by the control plane
	named := s.record.find(func(in *instance) bool { return strings.Contains(message, in.unit.Name+" ") && !in.stoppedBy(at) })
	return len(named) > 0 && !slices.ContainsFunc(named, func(in *instance) bool { return !in.illDuring(at.Add(-reportedFor), at) })
}

// loopListedFor is how long a crash loop may be listed after its last failure.
const loopListedFor = 10*time.Minute + problemBound

// namesOnlyUnitsThatHaveFailed reports whether each unit in a message has failed so recently that its crash loop may continue.
func (s *service) namesOnlyUnitsThatHaveFailed(message string, at time.Time) bool {
	named := s.record.find(func(in *instance) bool { return strings.Contains(message, in.unit.Name+" ") && !in.stoppedBy(at) })
	isSteady := func(in *instance) bool {
		failure := cmp.Or(s.record.latest(in.unit.UID), in.unit).Status.LastFailure()
		return failure == nil || at.Sub(failure.At.Time) > loopListedFor
	}
	return len(named) > 0 && !slices.ContainsFunc(named, isSteady)
}

// namesOnlySetsThatHaveLostUnits reports whether each set in a message has had two units that ended as failed, one of them recently.
func (s *service) namesOnlySetsThatHaveLostUnits(message string, at time.Time) bool {
	_, entries, _ := strings.Cut(message, ": ")
	for entry := range strings.SplitSeq(entries, ", ") {
		failed, isRecent := map[string]bool{}, false
		for _, in := range s.record.find(func(in *instance) bool { return strings.HasSuffix(entry, "/"+in.app.name) }) {
			status := cmp.Or(s.record.latest(in.unit.UID), in.unit).Status
			if status.Phase == agent.Failed && status.EndedAt != nil {
				failed[string(in.unit.UID)] = true
				isRecent = isRecent || at.Sub(status.EndedAt.Time) <= loopListedFor
			}
		}
		if len(failed) < 2 || !isRecent {
			return false
		}
	}
	return true
}

func (s *service) judgeCalm(x statusSample) {
	s.count(calmJudged, 1)
	if x = s.unfounded(x); x.err != nil {
		s.verdict.reportAtf(x.ended, falseAlarmCheck, s.apps[0], "nothing is wrong, but %s", &x)
	}
	for _, p := range x.problems {
		c := falseAlarmCheck
		if unavailableUnits.MatchString(p.Message) {
			c = startAlarmCheck
		} else if strings.HasPrefix(p.Message, unownedData) {
			c = dataAlarmCheck
		}
		s.verdict.reportAtf(x.ended, c, s.apps[0], "nothing is wrong, but status shows %+v", p)
	}
}

// judgeStatus compares each sample with what was wrong at its time. The clients must have stopped.
func (s *service) judgeStatus() {
	for _, x := range s.samples {
		if hasWord(plannedTriggers, s.trigger.name) || (!s.calmFrom.IsZero() && x.began.After(s.calmFrom)) {
			s.judgeCalm(x)
		}
		for _, b := range s.breakdowns {
			if x.began.Sub(b.from) < problemBound || x.ended.After(b.until) {
				continue
			}
			s.count(breakdownJudged, 1)
			if !x.names(b.names, b.isFailure) {
				age := x.began.Sub(b.from).Round(time.Second)
				s.verdict.reportAtf(x.ended, b.check, s.apps[0], "%s since %v ago, but %s; want one of %q", b.what, age, &x, b.names)
			}
		}
		for _, a := range s.apps {
			s.judgeExplanation(&x, a)
		}
	}
}

// judgeExplanation checks that a sample names the cause if the clients of an app have been failing.
func (s *service) judgeExplanation(x *statusSample, a *app) {
	if a.has("array") || !s.clientsFail(a, x) { // an array serves only until it completes
		return
	}
	if x.began.After(s.reconnecting.from) && x.began.Before(s.reconnecting.until) { // the cause was an outage that has just ended
		return
	}
	s.count(clientsJudged, 1)
	causes := x.culprits
	if len(causes) == 0 {
		causes = []string{a.name}
	}
	if causes = slices.Concat(causes, x.lost); !x.names(causes, false) {
		s.verdict.reportAtf(x.ended, problemCheck, a, "clients have been failing for a minute, but %s; want one of %q", x, causes)
	}
}

// clientsFail reports whether the clients of an app had been failing for problemBound at a sample, and still were afterwards.
func (s *service) clientsFail(a *app, x *statusSample) bool {
	for from := x.began.Add(-problemBound); from.Before(x.began); from = from.Add(failureWindow) {
		if failed, all := s.failuresFrom(a, from); failed < leastFailures || 10*failed <= all {
			return false
		}
	}
	before, _ := s.failuresFrom(a, x.began.Add(-problemBound-failureWindow))
	after, _ := s.failuresFrom(a, x.ended)
	return before > 0 && after > 0
}

// failuresFrom counts the requests that ended in one failureWindow. Those through a gateway that was gone are that gateway's breakdown.
func (s *service) failuresFrom(a *app, from time.Time) (failed, all int) {
	for _, q := range s.record.requests {
		inWindow := !q.ended.Before(from) && q.ended.Sub(from) < failureWindow
		if q.app != a || !inWindow || q.expectedToFail() {
			continue
		}
		all++
		if q.err != nil {
			failed++
		}
	}
	return failed, all
}

func (q *request) expectedToFail() bool {
	return q.provokes != "" || q.through.closedBy(q.ended)
}

// names reports whether a problem mentions one of some names.
func (x *statusSample) names(names []string, asFailure bool) bool {
	return slices.ContainsFunc(x.problems, func(p shownProblem) bool {
		severeEnough := !asFailure || !p.Warning
		return severeEnough && slices.ContainsFunc(names, func(name string) bool { return mentions(p.Message, name) })
	})
}

// mentions reports whether a message has a name, or its plural. A set's name also matches the names of its units.
func mentions(message, name string) bool {
	pattern := `(?i)\b` + regexp.QuoteMeta(name) + `s?\b`
	if len(name) == 1 { // an agent's name, which must not be mistaken for an article
		pattern = `((agent|worker|machine)s? |[:,] |[/"])` + name + `\b`
	}
	return regexp.MustCompile(pattern).MatchString(message)
}

// requireStatusJudged guards the checks of problems against being vacuous.
func requireStatusJudged(t *testing.T, totals map[string]int, seedsRun uint64) {
	require.GreaterOrEqual(t, totals[calmJudged], int(seedsRun), calmJudged)
	if totals[certificatesOutlived] >= 20 { // apps without ports, and seeds without a remote gateway, have none
		require.Positive(t, totals[gatewayOutlived], gatewayOutlived)
	}
	if totals[longBreakdown] > 0 {
		require.Positive(t, totals[breakdownJudged], breakdownJudged)
	}
	require.Subset(t, triggerNames(), strings.Fields(plannedTriggers))
}

func TestMentions(t *testing.T) {
	for _, c := range []struct {
		message, name string
		want          bool
	}{
		{message: "workers that are not ready: a (since 10:00), b", name: "a", want: true},
		{message: "workers that are not ready: a (since 10:00), b", name: "b", want: true},
		{message: "the agent a cannot follow its units", name: "a", want: true},
		{message: "a rotation of the CA is in progress", name: "a"},
		{message: "sets that are not ready: all", name: "a"},
		{message: "daemon/daemon-spare-x7 runs on an outdated agent", name: "daemon-spare", want: true},
		{message: "Gateways that are lost: 1", name: "gateway", want: true},
		{message: "member member-10: no contact", name: "member-1"},
	} {
		require.Equal(t, c.want, mentions(c.message, c.name), "%+v", c)
	}
}
