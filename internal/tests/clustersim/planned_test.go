package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// release gives all apps a version. They begin with version 0.
func (s *service) release(version int, f flaw) { s.releaseProgram(version, program{Flaw: f}) }

func (s *service) releaseProgram(version int, p program) {
	s.verdict.tellf(nil, "release v%d %s", version, p)
	for _, a := range s.apps {
		p.App = a.name
		s.must("change "+a.name, a.edit(s.ctx, s.client(), func(spec *unitSpec) { spec.Version, spec.Program = version, new(p) }))
	}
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

// rollOutPastFailure rolls out a good template while the app is failing on one machine.
func (s *service) rollOutPastFailure() {
	a, m := s.apps[0], s.anyMachine()
	s.keep(a, a.budget()-1, 0)
	s.verdict.tellf(nil, "units fail on %s", m.name)
	m.breakUnits(errCrash)
	for _, in := range s.record.serving(a) {
		if in.process.machine == m {
			in.kill()
		}
	}
	s.strike(a.name, m.name)
	s.pauseClients(s.span())
	s.release(1, "")
	s.await(progressCheck, a, noticeBound+max(0, 90*time.Second-time.Since(s.triggeredAt)), // a short failure may pass
		func(ctx context.Context) error {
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
	s.wait(d)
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
	s.strike(a.name)
	s.wait(s.span())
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
				stays := isClaimed(u) || (data != nil && data.Pinned) || a.has("per-agent") // which waits for all others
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
	s.strike(agentNames...)
	s.wait(s.span())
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
		if q.unit != nil {
			return false
		}
		if in := q.receiver.Load(); in != nil {
			return isClaimed(s.record.latest(in.unit.UID))
		}
		// It was on its way in such a connection. The gateway cannot tell that from a request that has arrived, so it repeats only a GET.
		return q.method() == http.MethodPost && q.code == http.StatusBadGateway && s.record.claimedJustBefore(q.ended)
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
	s.stayDown(m.name)
	s.sleep(3 * time.Second)
}

// stayDown starts an agent or the only member again after a span. Requests wait for a short one. After a longer one, they may fail unless
// the agent is not needed for them.
func (s *service) stayDown(name string) {
	down, length := period{from: time.Now()}, s.span()
	s.strike(name)
	s.wait(length)
	s.repair()
	if length <= briefOutage {
		return
	}
	down.until = time.Now().Add(reconnectBound)
	earlier, isAgent := s.excused, slices.Contains(agentNames, name)
	if !isAgent {
		s.noteReturn(length)
	}
	s.excused = func(q *request) bool {
		return earlier(q) || (down.overlaps(q) && (!isAgent || !s.hadRunningUnit(q, q.began)))
	}
	s.sleep(2 * reconnectBound) // for requests that nothing excuses
}

// restartMembers restarts each in turn. That may cut the streams of the remote gateway, which enter through one of them.
func (s *service) restartMembers() {
	earlier := s.excused
	s.excused = func(q *request) bool {
		return earlier(q) || (q.through.remote() && q.stream && q.receiver.Load() != nil)
	}
	for _, i := range s.rand.Perm(len(s.servers)) {
		s.history.setFaulty(true)
		s.verdict.tellf(nil, "%s shuts down", s.servers[i].name)
		s.servers[i].stop()
		if len(s.servers) == 1 {
			s.stayDown(s.servers[i].name)
		} else {
			s.strike(s.servers[i].name)
			s.wait(s.span())
			s.repair()
		}
		s.sleep(3 * time.Second)
	}
}
