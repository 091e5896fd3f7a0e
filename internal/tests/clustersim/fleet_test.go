package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

func TestAgents(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, testenv.Size[uint64](t, 1, 3)), func(s *simulation) {
		f := newFleet(s)
		f.run(f.pinUnits, f.injectFaults, f.checkSettles, f.checkTokens, f.checkQueueMoves, f.checkEmpties, f.history.checkBindings)
	})
	if done < effectSeeds {
		return
	}
	for _, f := range fleetFaults {
		require.Positive(t, totals[f.name], "%d seeds never covered: %s", done, f.name)
	}
	for _, name := range slices.Concat(fleetEffects, machineEffects) {
		require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
	}
}

// TestMissingFencingIsFound cuts off agents that never check their sessions. TestMutations removes the other parts of the fencing.
func TestMissingFencingIsFound(t *testing.T) {
	s := simulate(t, 1, func(s *simulation) {
		f := newFleet(s)
		f.run(func() {
			spec := unitSpec{Needs: agent.Needs{Resources: agent.Resources{"cpu": 1}, Policy: agent.Policy{OnLost: agent.Exclusive}}}
			_, err := client.For(f.client(), jobs).Create(s.ctx, newUnit("default", "only", spec))
			s.must("create a unit", err)
			s.eventually("the unit runs", startBound, func(ctx context.Context) error {
				return errors.Join(f.nothingFits(ctx), f.phasesMatch(ctx))
			})
			for _, r := range f.history.running() {
				r.process.pause()
				s.net.separate(r.process.sockets.host, memberHosts...)
			}
			s.sleep(time.Minute)
		})
	})
	require.Contains(t, strings.Join(s.problems, "\n"), notExclusive)
}

const (
	exclusiveMoved = "Exclusive unit started on another agent"
	frozenOverlap  = "Exclusive unit overlapped on a frozen agent"
	allowedOverlap = "Move or Stay unit overlapped"
	offlineStart   = "unit started offline"
	responseLost   = "response to a start held up"
	nameTaken      = "agent found its name taken"
	heldByQuota    = "unit held by the quota"
	gangStarted    = "unit of a gang started"
	stoppedFor     = "unit stopped: "

	cloneFound     = "agent found that it is a clone"
	successorBound = "unit started again on a successor"
	exitedAtOnce   = "unit exited at once on a broken machine"
	fullDiskUsed   = "agent found its disk full"
	expiredOffline = "certificate expired offline"
	wrongClockRead = "agent read a wrong clock"
	agentDrained   = "agent drained"
	dataKept       = "unit found its data after a restart of the agent"
)

var machineEffects = []string{cloneFound, successorBound, exitedAtOnce, fullDiskUsed, expiredOffline, wrongClockRead, agentDrained}

var fleetEffects = []string{
	exclusiveMoved, frozenOverlap, allowedOverlap, offlineStart, responseLost, nameTaken, heldByQuota, gangStarted, dataKept,
	tokenAccepted, tokenRejected,
	stoppedFor + "Preempted", stoppedFor + "SessionExpired", stoppedFor + "Canceled", stoppedFor + "Suspended", stoppedFor + "Deleted",
	stoppedFor + "Evicted", stoppedFor + "SpecChanged", stoppedFor + "AgentStopped", stoppedFor + "AgentLeft",
}

// fleet is the scenario with agents and units, on package controlplane.
type fleet struct {
	*simulation
	timeout, reserveAfter time.Duration // of the members that start from now on
	lifetime              time.Duration // of certificates; 0 means that none expires
	decisionAge           time.Duration // the maximum age of the state on which a decision to stop a unit is based
	limits                setLimits

	faults  []fleetFault
	victims []string // the agents to which they happen
	atOnce  int      // the least number of faults in a round

	user    func(context.Context) // changes units during the faults
	data    *dataHistory          // nil unless units have lasting data
	groups  *groupHistory
	homes   *homes   // nil unless data is transferred
	service *service // nil unless units serve clients

	orders *orderHistory // nil outside of TestDataOrders

	servers   []server
	machines  []*machine // a name that was taken over has several
	history   *unitHistory
	backup    []byte // taken since the latest restore
	dirs      int
	processes sync.WaitGroup // including those that have crashed

	disks      []*store.MemoryDisk // nil if the members use their directories, as they all do after a restore
	fullMember bool
	powerCuts  atomic.Int32 // of members

	restored   restoreHistory
	wentBackIn int64 // the era of the latest goBack that has succeeded

	backupLacksEphemeral bool
	mustRejoin           atomic.Bool // such a backup was restored, after which that agent gets ErrRemoved once

	nameTokens   map[string]string                 // by the names that another machine may take
	removable    sync.Map                          // the names of the agents that have a reason to get ErrRemoved
	loseResponse atomic.Pointer[map[string]string] // hosts by agent; the next one to record a start stops receiving
	calm         atomic.Bool                       // units no longer restart by themselves
}

func newFleet(s *simulation) *fleet {
	s.net = newNetwork(s, pick(s.rand, time.Millisecond, 5*time.Millisecond))
	f := &fleet{
		simulation: s, history: newUnitHistory(s), decisionAge: 20 * time.Second, faults: fleetFaults, victims: agentNames, atOnce: 1,
		timeout: pick[time.Duration](s.rand, 4, 8, 8, 20) * time.Second, reserveAfter: pick(s.rand, 0, 0, 10*time.Second),
	}
	f.servers = make([]server, len(memberHosts))
	f.user, f.groups = f.changeUnits, newGroupHistory(s)
	limits := []setLimits{{surge: 1, unavailable: 1}, {surge: 1}, {unavailable: 1}, {surge: 2, unavailable: 1}}
	f.limits = limits[s.seed%uint64(len(limits))]
	f.limits.minReadySeconds = s.rand.Int32N(2)
	if s.rand.IntN(3) == 0 || f.firstFault().name == expiryFault.name {
		f.lifetime = shortLifetime
	}
	return f
}

// run starts the members and the agents, takes the steps until one fails, and stops everything.
func (f *fleet) run(steps ...func()) {
	for _, step := range append([]func(){f.startFleet}, steps...) {
		if f.ctx.Err() == nil {
			step()
		}
	}
	f.count("virtual seconds", int(time.Since(f.start).Seconds()))
	f.net.heal()
	for _, m := range f.machines {
		m.crash(false)
	}
	for i := range f.servers {
		f.servers[i].stop()
	}
	f.processes.Wait()
	time.Sleep(time.Minute) // for timeouts that are already running; synctest reports the goroutines that are left then
}

func (f *fleet) startFleet() {
	f.notef("the timeout is %v, ReserveAfter is %v, and CertificateLifetime is %v", f.timeout, f.reserveAfter, f.lifetime)
	f.notef("the quota preempts: %t", f.quotaPreempts())
	for i := range f.servers {
		f.servers[i] = server{fleet: f, name: fmt.Sprint("member-", i+1), host: memberHosts[i], dir: f.newDir()}
		if f.disks != nil {
			f.servers[i].disk = f.disks[i]
		}
	}
	for i := range f.servers {
		f.servers[i].start()
	}
	if !f.awaitServers() {
		return
	}
	plane, namespace := f.servers[0].running.Load().plane, kind.Namespace.New()
	namespace.Name = limitedNamespace
	_, err := client.For(plane.Client(), kind.Namespace).Create(f.ctx, namespace)
	f.must("create a namespace", err)
	f.caHash, err = plane.CAHash(f.ctx)
	f.must("get the CA hash", err)
	f.joinToken, err = plane.AgentToken(f.ctx, workers.Kind(), forever)
	f.must("create a token", err)
	f.nameTokens = map[string]string{}
	for _, name := range agentNames {
		f.nameTokens[name], err = plane.LimitedAgentToken(f.ctx, workers.Kind(), forever, agent.TokenLimits{Name: name})
		f.must("create a token", err)
	}
	for _, name := range agentNames {
		f.addMachine(name).start()
	}
	f.eventually("agents become ready", startBound, f.agentsReady)
}

func (f *fleet) launch(p *process, main func(context.Context) error) {
	f.processes.Go(func() { p.run(main) })
}

// kill crashes a process without waiting for its goroutines. It returns a copy of dir, with which the machine can start again at once.
func (f *fleet) kill(p *process, dir string, powerLoss bool) string {
	synctest.Wait()
	f.notef("%s crashes (power loss: %t)", p.name, powerLoss)
	copied := f.newDir()
	f.must("copy "+dir, copyTree(copied, dir))
	p.crashed.Store(true)
	p.sockets.kill(powerLoss)
	p.cancel()
	return copied
}

func (f *fleet) newDir() string {
	f.dirs++
	return fmt.Sprint(f.dir, "/", f.dirs)
}

// client returns the administrator's client of the first member, which must be running.
func (f *fleet) client() client.Client { return f.servers[0].running.Load().plane.Client() }
