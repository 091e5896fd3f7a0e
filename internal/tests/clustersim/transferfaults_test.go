package clustersim_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	leaderDiskFull = "full disk of the leader"

	faultWhileStaged      = "fault while files were staged"
	faultWhileSurrendered = "fault while a directory was surrendered"

	// pingBound is how long an agent without another member takes to replace a connection that has gone silent, with this
	// simulation's short timeouts.
	pingBound = 9 * time.Second
)

// transferFault is something that goes wrong during an operation.
type transferFault struct {
	name   string
	inject func(*transfers, *operation)
}

// simpleFaults may also follow each other.
var simpleFaults = []transferFault{
	{name: "crash of the source", inject: func(x *transfers, o *operation) { x.crashAgent(o.source, false) }},
	{name: "partition of the target", inject: func(x *transfers, o *operation) { x.cut(x.machineOf(*o.target.Load()).host) }},
	{name: "power cut of the leader", inject: func(x *transfers, _ *operation) { x.leader().crash(true) }},
	{name: "power cut of the source", inject: func(x *transfers, o *operation) { x.crashAgent(o.source, true) }},
	{name: "full disk of the source", inject: func(x *transfers, o *operation) { x.machineOf(o.source).fillDisk() }},
	{name: "partition of the source", inject: func(x *transfers, o *operation) { x.cutAgent(o.source) }},
	{name: "crash of the target", inject: func(x *transfers, o *operation) { x.crashAgent(*o.target.Load(), false) }},
	{name: "power cut of the target", inject: func(x *transfers, o *operation) { x.crashAgent(*o.target.Load(), true) }},
	{name: "full disk of the target", inject: func(x *transfers, o *operation) { x.machineOf(*o.target.Load()).fillDisk() }},
	{name: "crash of the leader", inject: func(x *transfers, _ *operation) { x.leader().crash(false) }},
	{name: "partition of the leader", inject: func(x *transfers, _ *operation) { x.cut(x.leader().host) }},
	{name: leaderDiskFull, inject: func(x *transfers, _ *operation) { x.leader().fillDisk() }},
	{name: "crash of the caller's member", inject: func(x *transfers, o *operation) { o.driver.crash(x.rand.IntN(2) == 0) }},
	{name: "crash of the caller", inject: func(_ *transfers, o *operation) { o.killCaller(false) }},
	{name: "power cut of the caller", inject: func(_ *transfers, o *operation) { o.killCaller(true) }},
	{name: "partition of the caller", inject: func(x *transfers, _ *operation) { x.cut(callerHost) }},
}

// The seeds take turns, so a short run has the first rows.
var transferFaults = slices.Concat([]transferFault{
	{name: "restore from before", inject: func(x *transfers, _ *operation) { x.restoreAndApply() }},
	{name: "restore without the target", inject: (*transfers).restoreWithoutTarget},
	{name: "restore from during", inject: (*transfers).restoreFromDuring},
	{name: "restore after a fault", inject: (*transfers).restoreAfterFault},
}, simpleFaults)

// firstTransferFault returns each fault at each step of a move, within as many seeds as there are such pairs.
func (x *transfers) firstTransferFault() (transferFault, string) {
	turn, faults := int(x.seed), len(transferFaults)
	const firstStep = 4 // the first seed meets a source that has surrendered
	return transferFaults[turn%faults], moveSteps[(firstStep+turn/faults+turn%faults-1)%len(moveSteps)]
}

// strike injects the fault of an operation that waits at its step, or within the next round trips. It returns when the fault has ended.
func (x *transfers) strike(o *operation) {
	waits := x.rand.IntN(2) == 0
	if !waits {
		close(o.resumed)
		x.sleep(upTo(x.rand, pick[time.Duration](x.rand, 4, 12, 30)*x.net.latency))
	}
	powerCuts, restores := x.powerCuts.Load(), x.restores
	x.history.setFaulty(true)
	x.notef("FAULT: %s at %s", o.fault.name, o.step)
	x.count(o.fault.name+" at "+o.step, 1)
	x.countOnDisks(faultWhileStaged, "importing.*")
	x.countOnDisks(faultWhileSurrendered, "*/surrendered-*")
	o.fault.inject(x, o)
	if waits {
		close(o.resumed)
	}
	if o.delayed != nil {
		o.delayed()
	} else if x.rand.IntN(4) == 0 {
		x.sleep(upTo(x.rand, pick(x.rand, 20*x.net.latency, 2*time.Second)))
		x.injectSimpleFault(o)
	}
	// An outage is brief, outlasts the agents' timeout, or outlasts that of the move.
	x.sleep(pick(x.rand, 0, 0, 2*x.timeout, 2*x.timeout, agentapi.MoveTimeout+x.timeout) + upTo(x.rand, 2*time.Second))
	if x.rand.IntN(4) == 0 {
		x.sleep(x.span())
	}
	x.checkWaitsAreExplained()
	for _, disk := range x.disks {
		disk.SetFull(false)
	}
	x.fullMember = false
	x.endFaults()
	x.eventually("every member serves watches", startBound, x.membersServeWatches)
	if x.powerCuts.Load() > powerCuts {
		x.agentsBackAt = time.Now().Add(pingBound)
	}
	if x.restores > restores {
		x.settledAt = time.Now().Add(x.timeout + reconnectBound)
	}
}

// membersServeWatches fails for a member that has yet to notice that its quorum is back. It serves lists by then, but not every request.
func (x *transfers) membersServeWatches(ctx context.Context) error {
	for i := range x.servers {
		w, err := client.For(x.servers[i].running.Load().plane.Client(), workers).Watch(ctx)
		if err != nil {
			return err
		}
		w.Close()
	}
	return nil
}

func (x *transfers) injectSimpleFault(o *operation) {
	fault := pick(x.rand, simpleFaults...)
	x.notef("FAULT: %s", fault.name)
	fault.inject(x, o)
}

func (x *transfers) countOnDisks(effect, pattern string) {
	for _, m := range x.machines {
		paths, _ := filepath.Glob(filepath.Join(m.dir, "data", pattern)) // the pattern is valid
		x.count(effect, len(paths))
	}
}

// crashAgent may start the agent again at once.
func (x *transfers) crashAgent(name string, powerLoss bool) {
	m := x.machineOf(name)
	if m.crash(powerLoss); x.rand.IntN(3) == 0 {
		m.start()
	}
}

// cutAgent may also restart the agent, which then starts the units that it has saved.
func (x *transfers) cutAgent(name string) {
	m := x.machineOf(name)
	x.cut(m.host)
	m.maybeReboot()
}

func (o *operation) killCaller(powerLoss bool) {
	o.caller.crashed.Store(true)
	o.caller.sockets.kill(powerLoss)
	o.caller.cancel()
}

// leader returns the member that runs the controllers, as far as another knows. It takes no virtual time.
func (x *transfers) leader() *server {
	for i := range x.servers {
		proc := x.servers[i].running.Load()
		if proc == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(x.ctx, time.Millisecond)
		lease, err := client.For(proc.plane.Client(), kind.Lease).Get(ctx, "kube-system", "keelson", client.Cached())
		cancel()
		for j := range x.servers {
			if err == nil && lease.Spec.HolderIdentity != nil && strings.HasPrefix(*lease.Spec.HolderIdentity, x.servers[j].name) {
				return &x.servers[j]
			}
		}
	}
	return &x.servers[0]
}

// restoreOnly restores the latest backup. The machines that are down stay down.
func (x *transfers) restoreOnly() {
	if x.backup == nil || x.ctx.Err() != nil {
		return
	}
	x.notef("restore")
	x.restores++
	x.hasRestored = true
	x.needsAdvice = x.needsAdvice || x.backupLength < len(x.manifests)
	x.restore()
}

// restoreAndApply follows the manual, which has the operator apply the current manifests.
func (x *transfers) restoreAndApply() {
	if x.restoreOnly(); x.ctx.Err() == nil {
		x.eventually("the manifests are applied", startBound, x.applyManifests)
	}
}

// restoreFromDuring takes a backup, and restores it when the operation has made some progress or is complete.
func (x *transfers) restoreFromDuring(o *operation) {
	x.backUp()
	o.delayed = func() {
		x.sleep(upTo(x.rand, pick(x.rand, 30*x.net.latency, 2*time.Second, 20*time.Second)))
		x.maybeCrashEither(o)
		x.restoreAndApply()
	}
}

// restoreAfterFault restores a backup from before an operation that may have been canceled since.
func (x *transfers) restoreAfterFault(o *operation) {
	if x.rand.IntN(2) == 0 {
		x.backUp()
	}
	x.injectSimpleFault(o)
	o.delayed = func() {
		x.sleep(upTo(x.rand, pick(x.rand, 2*time.Second, 20*time.Second)))
		x.maybeCrashEither(o)
		x.restoreAndApply()
	}
}

func (x *transfers) maybeCrashEither(o *operation) {
	if x.rand.IntN(2) == 0 {
		x.machineOf(pick(x.rand, o.source, *o.target.Load())).crash(true)
	}
}

// restoreWithoutTarget is what the surrender is for. The source misses the end of the move, and the unit writes on the target. The operator
// then restores a backup and assumes that the target is lost, so that only the source's disk can tell that its copy is outdated.
func (x *transfers) restoreWithoutTarget(o *operation) {
	source := x.machineOf(o.source)
	source.crash(true)
	o.delayed = func() {
		for _, m := range x.manifests {
			m.mode = running
		}
		x.eventually("the units are started", startBound, x.applyManifests)
		x.sleep(5 * time.Second)
		target := x.machineOf(*o.target.Load())
		if x.backup == nil {
			return
		}
		target.crash(true)
		x.restoreOnly()
		source.start()
		x.needsAdvice = true
		x.removable.Store(target.name, true)
		x.eventually("the target is deleted", startBound, func(ctx context.Context) error {
			return client.IgnoreNotFound(client.For(x.client(), workers).Delete(ctx, "", target.name))
		})
		x.sleep(3*x.timeout + reconnectBound)
		x.checkWaitsAreExplained()
		x.eventually("the target joins again", startBound, func(ctx context.Context) error {
			x.reviveAgents()
			return x.agentsReady(ctx)
		})
		x.sleep(x.timeout) // for its report, which nothing waits for
	}
}
