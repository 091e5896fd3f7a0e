package clustersim_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

const (
	// How much later a running unit may respond, when another member is lost and when the quorum is.
	memberLossDelay = 3 * time.Second
	quorumLossDelay = 15 * time.Second

	// failoverTime is how long the remote gateway may keep using a member that is lost.
	failoverTime = 5 * time.Second

	// briefOutage is an outage that requests wait out. With the time to stop and to start, it is well below the agents' timeout.
	briefOutage = 8 * time.Second
)

// repair ends all faults and drains, and starts what is down.
func (s *service) repair() {
	s.verdict.tellf(nil, "everything is repaired, started and uncordoned")
	s.endFaults()
	for _, m := range s.machines[len(agentNames):] {
		m.start()
	}
}

func (s *service) crashUnits() {
	for _, a := range s.apps {
		if serving := s.record.serving(a); len(serving) > 0 {
			in := pick(s.rand, serving...)
			s.strike(a.name, in.unit.Name)
			in.kill()
		}
	}
	s.sleep(3 * time.Second)
}

func (s *service) losePower() { s.switchOff(s.busyMachine()) }

// switchOff powers off a machine for a span. Until its agent is lost, requests for a set may go there.
func (s *service) switchOff(m *machine) {
	lostAt := time.Now().Add(s.timeout + 2*time.Second)
	s.excused = func(q *request) bool {
		return !s.hadRunningUnit(q, q.began) || (q.unit == nil && q.began.Before(lostAt))
	}
	s.cutPower(m)
	s.wait(s.span())
	s.repair()
}

func (s *service) cutPower(m *machine) {
	s.verdict.tellf(nil, "%s loses power", m.name)
	s.history.setFaulty(true)
	s.strike(m.name)
	s.record.silence(m.name)
	m.crash(true)
}

// loseHalfOfGang lets one member of a gang of jobs succeed before the loss of the other is noticed.
func (s *service) loseHalfOfGang() {
	units := client.For(s.client(), jobs)
	needs := agent.Needs{Gang: "pair", GangSize: 2, WholeGang: true, Spread: []agent.Spread{{Max: 1}}, Retry: s.apps[0].needs().Retry}
	names := []string{"job-lost", "job-done"}
	for _, name := range names {
		_, err := units.Create(s.ctx, newUnit("default", name, unitSpec{Needs: needs, Seconds: 5}))
		s.must("create "+name, err)
	}
	s.sleep(2 * time.Second)
	lost, err := units.Get(s.ctx, "default", names[0])
	if !s.must("get a member", err) {
		return
	}
	s.switchOff(s.machineOf(lost.Status.Agent))
	s.await(gangCheck, s.apps[0], noticeBound, func(ctx context.Context) error {
		page, err := units.List(ctx)
		if err != nil {
			return err
		}
		if a, b := page.Items[0], page.Items[1]; a.Status.Starts != b.Status.Starts || !a.Status.Ended() || !b.Status.Ended() {
			return fmt.Errorf("want both to end in the same round: %s and %s", describe(a), describe(b))
		}
		return nil
	})
}

func (*service) killMember(m *server)     { m.crash(false) }
func (s *service) freezeMember(m *server) { s.net.separate(m.host, anyHost) }
func (s *service) cutMember(m *server)    { s.net.separate(m.host, memberHosts...) }

// loseMember returns a fault of a member that an agent uses. It may affect only that member's own clients.
func loseMember(what string, inject func(*service, *server)) func(*service) {
	return func(s *service) {
		m := &s.servers[max(0, slices.Index(memberHosts, s.net.peerOf(s.busyMachine().host)))]
		s.maxDelay = memberLossDelay
		s.excused = func(q *request) bool {
			return q.through.process.name == m.name || s.beforeFailover(q) || !s.hadRunningUnit(q, q.began)
		}
		s.verdict.tellf(nil, "%s %s", m.name, what)
		s.history.setFaulty(true)
		inject(s, m)
		s.strike(m.name)
		s.wait(s.span())
		s.repair()
	}
}

func (s *service) beforeFailover(q *request) bool {
	return q.through.remote() && q.began.Sub(s.triggeredAt) < failoverTime
}

// loseQuorum kills two members, or separates all three.
func (s *service) loseQuorum() {
	s.maxDelay = quorumLossDelay
	s.excused = func(q *request) bool {
		mayBeReplaced := q.unit != nil && !q.app.has("stay") && !q.app.has("data") && q.ended.Sub(s.triggeredAt) > s.timeout*3/4
		return mayBeReplaced || q.app.has("exclusive") || s.beforeFailover(q) || !s.hadRunningUnit(q, s.triggeredAt)
	}
	s.history.setFaulty(true)
	killed := s.rand.IntN(3) > 0
	for _, i := range s.rand.Perm(len(s.servers))[:2] {
		s.strike(s.servers[i].name)
		if m := &s.servers[i]; killed {
			s.verdict.tellf(nil, "%s is killed", m.name)
			s.killMember(m)
		} else {
			s.verdict.tellf(nil, "%s is cut off from the others", m.name)
			s.cutMember(m)
		}
	}
	s.wait(s.span())
	s.repair()
}

// noteReturn is called when the control plane is back after an outage.
func (s *service) noteReturn(outage time.Duration) {
	if outage > briefOutage {
		s.reconnecting = period{from: time.Now(), until: time.Now().Add(40 * time.Second)}
	}
}

// restoreBackup restores the backup a span after the members were lost, and waits until the runs that it lacks need no longer be kept.
func (s *service) restoreBackup() {
	if s.ctx.Err() != nil {
		return
	}
	s.verdict.tellf(nil, "restore the backup")
	s.history.setFaulty(true)
	for i := range s.servers {
		s.strike(s.servers[i].name)
		s.killMember(&s.servers[i])
	}
	outage := s.span()
	s.wait(outage)
	s.record.restored()
	s.restore()
	s.noteReturn(outage)
	s.strikeApps() // their units may be held back
	s.verdict.tellf(nil, "the members are ready")
	s.sleep(s.timeout + 10*time.Second)
	s.history.setFaulty(false)
}

func (s *service) restoreUnchanged() {
	s.takeBackup()
	s.wait(s.span())
	s.restoreBackup()
	since := time.Now().Add(-10 * time.Second)
	s.excused = func(q *request) bool { return q.began.Before(since) || !s.hadRunningUnit(q, s.triggeredAt) }
	for _, a := range s.apps {
		if a.has("array") && a.has("data") {
			s.users.Go(func() { s.giveUpUnownedData(a) })
		}
	}
}

// giveUpUnownedData does what the manual asks of an operator, for the units of an array that have begun since the backup.
func (s *service) giveUpUnownedData(a *app) {
	for c := s.client(); s.using.Err() == nil; sleep(s.using, 5*time.Second) {
		units, _ := a.units(s.using, c) // it is repeated
		for _, u := range units {
			if data := u.Status.Data(); data != nil && strings.Contains(data.Unavailable, "data with the unit's name that nothing owns") {
				s.verdict.tellf(a, "give up the data of %s", u.Name)
				_ = agent.GiveUpData(s.using, c, kindOf(u), u) // likewise
			}
		}
	}
}

// restoreAfterRollout brings back an old template, and units that no longer exist. Sometimes, an agent is silent meanwhile.
func (s *service) restoreAfterRollout() {
	s.takeBackup()
	backedUp := s.record.find(func(in *instance) bool { return in.stopped.Load() == nil })
	s.release(1, "")
	s.settle(progressCheck)
	silent := s.rand.IntN(3) == 0
	stranded := map[*app]int{} // units that the backup binds to the silent machine, and that nothing may replace
	if silent {
		m := s.anyMachine()
		s.verdict.tellf(nil, "%s is cut off", m.name)
		s.strike(m.name)
		s.net.separate(m.host, memberHosts...)
		for _, in := range backedUp {
			if in.process.agent == m.name && in.app.has("stay") && !in.app.has("per-agent") {
				stranded[in.app]++
			}
		}
	}
	for _, a := range s.apps {
		switch {
		case a.has("exclusive"), a.has("sleep"):
		case a.has("ordered"):
			s.keep(a, a.budget(), 0)
		default: // a replacement may need what its predecessor holds
			s.keep(a, min(a.budget(), a.size()-stranded[a]), appGrace+3*hookTime)
		}
	}
	s.restoreBackup()
	reconnected := time.Now().Add(-s.timeout)
	s.maxDelay = 8 * time.Second // a request that waits out the agents' timeout has not been served
	s.excused = func(q *request) bool {
		mayLackUnits := q.app.has("exclusive") || q.app.has("sleep") || (silent && (q.unit != nil || !q.app.has("per-agent")))
		mayHaveMoved := q.app.has("data") && !q.app.has("ordered") && !q.app.has("per-agent") // a run stands in only on its own machine
		return q.began.Before(reconnected) || mayLackUnits || (mayHaveMoved && q.began.Before(reconnected.Add(s.timeout)))
	}
	if silent {
		s.history.setFaulty(true)
		s.wait(s.span())
	}
	s.repair()
	s.decideAfterRestore()
}

// restoreAfterClaim forgets a claim whose tenant has written data.
func (s *service) restoreAfterClaim() {
	a, targets := s.apps[0], s.targets
	s.excused = excuseAll
	s.takeBackup()
	tenancy, leave := context.WithCancel(s.using)
	s.claim(tenancy, a)
	s.sleep(4 * time.Second)
	leave()
	s.targets = targets
	s.restoreBackup()
	for _, in := range s.record.serving(a) {
		if u := s.record.latest(in.unit.UID); in.private.Load() && !isClaimed(u) && serves(u) {
			s.verdict.reportf(ownDataCheck, a, "%s runs as an idle unit with a tenant's data", in)
		}
	}
}

// rollOutThroughFaults combines rollouts with those faults of TestAgents that destroy neither data nor units.
func (s *service) rollOutThroughFaults() {
	s.excused = excuseAll
	s.faults = slices.DeleteFunc(slices.Clone(fleetFaults), func(f fleetFault) bool {
		return !slices.Contains([]string{
			"agent cut off", "agent freeze", "lost response", "agent crash", "agent restart", "drain", "clock wrong",
			"member shutdown", "member crash", "member cut off", "member cut off with an agent", "crash of all members",
		}, f.name)
	})
	for version := 1; version <= 2 && s.ctx.Err() == nil; version++ {
		s.release(version, "")
		released := time.Now()
		s.wait(min(s.span(), s.duringRollout()))
		s.history.setFaulty(true)
		left := s.span()
		for range 2 {
			fault := pick(s.rand, s.faults...)
			s.verdict.tellf(nil, "FAULT: %s", fault.name)
			for _, m := range s.machines { // the fault chooses its victim
				s.strike(m.name)
			}
			for i := range s.servers {
				s.strike(s.servers[i].name)
			}
			fault.inject(s.fleet)
			part := upTo(s.rand, left)
			s.wait(part)
			left -= part
		}
		s.wait(left)
		s.repair()
		s.retryAfterDeadline(released)
	}
}
