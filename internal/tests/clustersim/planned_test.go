package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// release gives all apps a version. They begin with version 0.
func (s *service) release(version int, f flaw) {
	s.verdict.tellf(nil, "release v%d %s", version, f)
	for _, a := range s.apps {
		s.must("change "+a.name, a.edit(s.ctx, s.client(), func(spec *unitSpec) { spec.Version, spec.Program.Flaw = version, f }))
	}
}

// excuseUntil excuses the requests that began before a time.
func (s *service) excuseUntil(t time.Time) {
	s.excused = func(q *request) bool { return q.began.Before(t) }
}

func excuseAll(*request) bool { return true }

// busyMachine returns the machine on which an app has last started a unit.
func (s *service) busyMachine() *machine {
	all := s.record.find(func(*instance) bool { return true })
	return all[len(all)-1].process.machine
}

func (s *service) rollOutGood() {
	s.keepBudgets()
	s.release(1, "")
}

func rollOutBad(f flaw) func(*service) {
	return func(s *service) {
		s.keepBudgets()
		s.excused = func(q *request) bool { return q.app.budget() == 0 }
		s.maxDelay = 5 * time.Second // enough to wake a good unit
		s.release(1, f)
		s.sleep(pick[time.Duration](s.rand, 15, 25, 35) * time.Second)
		s.release(pick(s.rand, 0, 0, 2), "") // an undo, or a fix
	}
}

func (s *service) rollOutAsleep() {
	s.pauseClients(15 * time.Second)
	rollOutBad(neverReady)(s)
}

// rollOutHarmful waits long enough for a bad unit to be moved twice.
func (s *service) rollOutHarmful() {
	a := s.apps[0]
	ctx, cancel := context.WithCancel(s.using)
	defer cancel()
	s.users.Go(func() { s.record.watchBudget(ctx, a, a.budget(), 0) })
	s.excused = excuseAll // good units share the machines
	s.history.setFaulty(true)
	s.harmful.Store(true)
	s.release(1, harmsMachine)
	s.sleep(2*s.timeout + 5*flawDelay)
	harmed := slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return s.net.passes(m.host, memberHosts[0]) })
	allowed := 1
	if a.has("replicas") && a.spec.MaxSurge == nil { // one of the surge, and one that may be unavailable
		allowed = 2
	}
	if len(harmed) > allowed {
		s.verdict.reportf(machinesCheck, a, "%d machines are cut off, want at most %d", len(harmed), allowed)
	}
	cancel() // machines that return stop the units that were moved
	s.harmful.Store(false)
	s.release(0, "")
	s.repair()
}

// rollOutInOutage applies a bad template while all members are not ready, as in an election.
func (s *service) rollOutInOutage() {
	const length = 21 * time.Second
	s.keepBudgets()
	s.excuseUntil(time.Now().Add(length + 3*time.Second))
	s.outage.Store(true)
	before := 4*time.Second + upTo(s.rand, 10*time.Second)
	s.sleep(before)
	s.release(1, neverReady)
	s.sleep(length - before)
	s.verdict.tellf(nil, "the outage ends")
	s.outage.Store(false)
	s.sleep(15 * time.Second)
	s.release(0, "")
}

// rollOutPastFailure rolls out a good template while the app has long been failing on one machine.
func (s *service) rollOutPastFailure() {
	a, m := s.apps[0], s.anyMachine()
	s.keep(a, a.budget()-1, 0)
	s.verdict.tellf(nil, "units fail on %s", m.name)
	m.breakUnits(errCrash)
	for _, in := range s.record.serving(a) {
		if in.process.machine == m {
			close(in.crash)
		}
	}
	s.pauseClients(90 * time.Second)
	s.release(1, "")
	s.await(progressCheck, a, noticeBound, func(ctx context.Context) error {
		updated := slices.DeleteFunc(s.record.serving(a), func(in *instance) bool { return in.unit.Spec.Version == 0 })
		set, err := client.For(s.client(), unitSets).Get(ctx, "default", a.name)
		if err == nil && (len(updated) < len(agentNames)-1 || set.Status.StableRevision != set.Status.Revision) {
			err = fmt.Errorf("the template runs as %v, and the stable revision is %d", updated, set.Status.StableRevision)
		}
		return err
	})
	s.repair()
}

func (s *service) pauseClients(d time.Duration) {
	s.quiet.Store(true)
	s.sleep(d)
	s.quiet.Store(false)
}

// warningCounter counts the warnings in a client's responses.
type warningCounter struct {
	client.Client
	count int
}

func (c *warningCounter) Do(ctx context.Context, request *client.Request) (*client.Response, error) {
	result, err := c.Client.Do(ctx, request)
	if err == nil {
		c.count += len(result.Warnings)
	}
	return result, err
}

// matchNoAgent makes a typo in a selector, and corrects it.
func (s *service) matchNoAgent() {
	a, c := s.apps[0], &warningCounter{Client: s.client()}
	s.excused = excuseAll
	s.must("add a selector", a.edit(s.ctx, c, func(spec *unitSpec) { spec.Needs.Selector = map[string]string{"zone": "typo"} }))
	if c.count == 0 {
		s.verdict.reportf(warningCheck, a, "a selector that matches no agent was accepted without a warning")
	}
	s.sleep(15 * time.Second)
	s.verdict.tellf(nil, "remove the selector")
	s.must("remove the selector", a.edit(s.ctx, c, func(spec *unitSpec) { spec.Needs.Selector = nil }))
}

// changeOnLastStart edits a unit that cannot start again. The API may reject that.
func (s *service) changeOnLastStart() {
	const name = "job-last"
	m, units := s.anyMachine(), client.For(s.client(), jobs)
	s.createPinned(name, m.name, agent.Policy{Restart: agent.Always, MaxStarts: 1})
	s.awaitRun(m, name)
	_, err := units.Mutate(s.ctx, "default", name, func(u *unit) error {
		u.Spec.Version++
		return nil
	})
	if !apierrors.IsInvalid(err) && !apierrors.IsForbidden(err) {
		s.must("change "+name, err)
	}
	s.sleep(5 * time.Second)
	if u, err := units.Get(s.ctx, "default", name); s.must("get "+name, err) && !u.Status.Available() {
		s.verdict.reportf(undisturbedCheck, s.apps[0], "after a change, %s is %s: %s", name, summarize(u), u.Status.Message)
	}
}

func (s *service) resize(a *app, replicas int) {
	s.verdict.tellf(a, "scale to %d", replicas)
	_, err := client.For(s.client(), unitSets).Mutate(s.ctx, "default", a.name, func(set *unitSet) error {
		set.Spec.Replicas = new(int32(replicas))
		return nil
	})
	s.must("scale "+a.name, err)
}

func (s *service) scaleDownAndUp() {
	for _, a := range s.apps {
		s.keep(a, 1, 0)
		s.resize(a, 1)
	}
	s.settle(progressCheck)
	for _, a := range s.apps {
		s.resize(a, 3)
	}
}

// scaleDownInUse scales to one unit while only one has a connection.
func (s *service) scaleDownInUse() {
	a := s.apps[0]
	s.quiet.Store(true)
	q := &request{target: target{app: a}, through: pick(s.rand, s.entrances.open()...), port: "http", seconds: 40, stream: true}
	s.users.Go(func() { s.send(q) })
	s.sleep(30 * time.Second) // the other connections close, and agents can report that
	s.resize(a, 1)
	s.settle(progressCheck)
	if in := q.receiver.Load(); in != nil && in.stopped.Load() != nil {
		s.verdict.reportf(undisturbedCheck, a, "%s was removed, although only it had a connection", in)
	}
	s.quiet.Store(false)
}

func (s *service) drainOne() {
	name := s.busyMachine().name
	for _, a := range s.apps {
		if a.has("per-agent") {
			s.keep(a, len(agentNames)-1, 0)
		} else {
			s.keep(a, a.budget(), 0)
		}
	}
	s.excused = func(q *request) bool { return q.unit != nil && q.app.has("data") && q.app.has("sleep") } // it cannot wake there
	s.verdict.tellf(nil, "drain %s", name)
	s.must("drain "+name, s.drain(name))
	s.sleep(5 * time.Second)
	for _, a := range s.apps {
		s.await(progressCheck, a, noticeBound, func(ctx context.Context) error {
			units, err := a.units(ctx, s.client())
			for _, u := range units {
				data := u.Status.Data()
				stays := isClaimed(u) || data != nil && data.Pinned || a.has("per-agent") // which waits for all others
				if u.Status.Agent == name && !stays {
					err = errors.Join(err, fmt.Errorf("%s is %s", u.Name, summarize(u)))
				}
			}
			return err
		})
	}
	s.repair()
}

// drainAll leaves no agent for the successors of sets that have a maxUnavailable.
func (s *service) drainAll() {
	s.keepBudgets()
	for _, name := range agentNames {
		s.must("drain "+name, s.drain(name))
	}
	s.sleep(4 * placementPatience)
	s.repair()
}

func (s *service) evict() {
	for _, a := range s.apps {
		serving := s.record.serving(a)
		if len(serving) == 0 {
			continue
		}
		name, units := pick(s.rand, serving...).unit.Name, client.For(s.client(), daemons)
		s.verdict.tellf(a, "evict %s", name)
		s.eventually("evict "+name, startBound, func(ctx context.Context) error {
			u, err := units.Get(ctx, "default", name)
			if err == nil && u.Status.Phase == agent.Running {
				u = daemons.Copy(u)
				u.Status.Phase = agent.Stopping
				_, err = units.UpdateStatus(ctx, u)
			}
			return client.IgnoreNotFound(err)
		})
	}
}

func (s *service) preempt() {
	m := s.busyMachine()
	s.verdict.tellf(nil, "a job needs all CPUs of %s", m.name)
	needs := agent.Needs{Agent: m.name, Resources: agent.Resources{"cpu": agentCPUs}, Priority: 1, Preempts: true}
	_, err := client.For(s.client(), jobs).Create(s.ctx, newUnit("default", "job-urgent", unitSpec{Needs: needs}))
	s.must("create a unit", err)
	s.awaitRun(m, "job-urgent")
}

// claimInUse claims units to which the gateways have connections for their set. Those may be closed.
func (s *service) claimInUse() {
	s.excused = func(q *request) bool {
		in := q.receiver.Load()
		return q.unit == nil && in != nil && isClaimed(s.record.latest(in.unit.UID))
	}
	for range 2 {
		s.claim(s.using, s.apps[0])
		s.sleep(upTo(s.rand, 6*time.Second))
	}
}

func (s *service) restartBusyAgent() {
	m := s.busyMachine()
	s.verdict.tellf(nil, "the agent %s shuts down", m.name)
	m.current.stop()
	s.sleep(upTo(s.rand, 5*time.Second))
	s.repair()
	s.sleep(3 * time.Second)
}

// restartMembers restarts each in turn. That may cut the streams of the remote gateway, which enter through one of them.
func (s *service) restartMembers() {
	s.excused = func(q *request) bool { return q.through.remote() && q.stream && q.receiver.Load() != nil }
	for _, i := range s.rand.Perm(len(s.servers)) {
		s.history.setFaulty(true)
		s.verdict.tellf(nil, "%s shuts down", s.servers[i].name)
		s.servers[i].stop()
		s.sleep(upTo(s.rand, 2*time.Second))
		s.repair()
		s.sleep(3 * time.Second)
	}
}
