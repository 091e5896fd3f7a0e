package clustersim_test

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// fleetFault is something that goes wrong until fleet.endFaults.
type fleetFault struct {
	name   string
	inject func(*fleet)
}

var (
	restoreFault = fleetFault{"restore", (*fleet).restore}
	expiryFault  = fleetFault{"certificate expiry", func(f *fleet) { f.anyMachine().expireCertificate() }}
)

var fleetFaults = slices.Concat([]fleetFault{
	restoreFault,
	{"agent cut off", func(f *fleet) { f.cut(f.anyMachine().host) }},
	{"agent freeze", func(f *fleet) { f.anyMachine().freeze() }},
	{"lost response", (*fleet).loseNextResponse},
	{"agent shutdown", func(f *fleet) { f.anyMachine().stop() }},
	{"agent crash", func(f *fleet) { f.anyMachine().crash(f.rand.IntN(2) == 0) }},
	{"agent deletion", func(f *fleet) { f.deleteAgent(f.maybeCut(f.anyMachine())) }},
	{"member shutdown", func(f *fleet) { f.anyServer().stop() }},
	{"member crash", func(f *fleet) { f.anyServer().crash(f.rand.IntN(2) == 0) }},
	{"member cut off", func(f *fleet) { f.cut(f.anyServer().host) }},
	{"member cut off with an agent", (*fleet).splitFleet},
	{"crash of all members", (*fleet).crashServers},
	{"shorter timeout", (*fleet).shortenTimeout},
}, machineFaults)

var machineFaults = []fleetFault{
	{"agent restart", (*fleet).restartAgent},
	{"name takeover", (*fleet).takeOverName},
	{"machine cloned", func(f *fleet) { f.maybeCut(f.anyMachine().clone()).start() }},
	{"machine replaced", func(f *fleet) { f.anyMachine().replace().start() }},
	{"machine broken", func(f *fleet) { f.anyMachine().breakUnits(pick(f.rand, errBrokenMachine, errBrokenMachine, nil)) }},
	{"disk full", func(f *fleet) { f.anyMachine().fillDisk() }},
	{"clock wrong", func(f *fleet) { f.anyMachine().skewClock() }},
	{"drain", func(f *fleet) { _ = f.drain(pick(f.rand, f.victims...)) }}, // other faults make it fail
	expiryFault,
}

// firstFault lets the seeds take turns.
func (f *fleet) firstFault() fleetFault { return f.faults[f.seed%uint64(len(f.faults))] }

func (f *fleet) injectFaults() {
	var users sync.WaitGroup
	defer users.Wait()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	users.Go(func() { f.user(ctx) })
	inject := func(delay time.Duration, fault fleetFault) {
		if f.sleep(delay); f.ctx.Err() == nil {
			f.notef("FAULT: %s", fault.name)
			f.history.setFaulty(true)
			fault.inject(f)
			f.count(fault.name, 1)
		}
	}
	for round := 0; round < rounds && f.ctx.Err() == nil; round++ {
		f.sleep(upTo(f.rand, 5*time.Second))
		if f.backup == nil {
			f.takeBackup()
		}
		fault := pick(f.rand, f.faults...)
		if round == 0 {
			fault = f.firstFault()
		}
		inject(f.raceOrSpan(2*time.Second), fault)
		for n := 1; n < f.atOnce || f.rand.IntN(2) == 0; n++ {
			inject(f.raceOrSpan(2*time.Second), pick(f.rand, f.faults...))
		}
		if round == rounds-1 && f.seed%3 == 0 && f.orders == nil { // by now, the backup lacks much
			inject(f.raceOrSpan(2*time.Second), restoreFault)
		}
		// In each seed, one round outlasts every grace period, and one lasts at least until the timeout is near.
		least := []time.Duration{f.timeout + 9*time.Second, f.timeout * 3 / 4, 0}
		f.sleep(least[(round+int(f.seed/uint64(len(f.faults))))%len(least)] + f.outage())
		f.endFaults()
	}
}

func (f *fleet) endFaults() {
	if f.ctx.Err() != nil {
		return
	}
	f.notef("faults end")
	f.loseResponse.Store(nil)
	f.sleep(time.Millisecond) // for a call of startRecorded that is under way
	f.net.heal()
	for _, m := range f.machines {
		m.thaw()
		m.repair()
	}
	f.reviveAgents()
	for i := range f.servers {
		f.servers[i].start()
	}
	// A member that was cut off is ready, but takes a moment to find the others.
	f.eventually("every member serves", startBound, func(ctx context.Context) (err error) {
		for i := 0; i < len(f.servers) && err == nil; i++ {
			_, err = client.For(f.servers[i].running.Load().plane.Client(), workers).List(ctx)
		}
		return err
	})
	f.eventually("drains end", startBound, f.uncordon)
	f.history.setFaulty(false)
}

func (f *fleet) anyServer() *server { return &f.servers[f.rand.IntN(len(f.servers))] }

func (f *fleet) anyMachine() *machine { return f.machineOf(pick(f.rand, f.victims...)) }

// machineOf returns a machine with a name, if possible one that runs.
func (f *fleet) machineOf(name string) *machine {
	running, latest := f.machinesOf(name)
	if len(running) == 0 {
		return latest
	}
	return pick(f.rand, running...)
}

// cut drops the packets between a host and the members, or only those to the host.
func (f *fleet) cut(host string) {
	if f.rand.IntN(3) == 0 {
		f.notef("%s receives nothing from members", host)
		f.net.block(routesTo(host)...)
		return
	}
	f.notef("%s is cut off from the members", host)
	f.net.separate(host, memberHosts...)
}

func (f *fleet) maybeCut(m *machine) *machine {
	if f.rand.IntN(2) == 0 {
		f.cut(m.host)
	}
	return m
}

// splitFleet leaves an agent with only a member that has no quorum, and that must therefore acknowledge no heartbeat.
func (f *fleet) splitFleet() {
	s, m := f.anyServer(), f.anyMachine()
	f.notef("%s and %s are cut off from the other members", s.name, m.host)
	for _, host := range memberHosts {
		if host != s.host {
			f.net.separate(host, s.host, m.host)
		}
	}
}

func (f *fleet) loseNextResponse() {
	hosts := map[string]string{}
	for _, m := range f.machines {
		if m.runs() {
			hosts[m.name] = m.host
		}
	}
	f.loseResponse.Store(&hosts)
}

// startRecorded is called when a member has a unit's start, while the response is still on its way.
func (f *fleet) startRecorded(u *unit) {
	if hosts := f.loseResponse.Swap(nil); hosts != nil {
		f.notef("%s receives nothing from members, beginning with the start of %s", u.Status.Agent, u.Name)
		f.net.block(routesTo((*hosts)[u.Status.Agent])...)
		f.count(responseLost, 1)
	}
}

func (f *fleet) restartAgent() {
	m := f.maybeCut(f.anyMachine())
	if f.rand.IntN(2) == 0 && m.current.resumed.Load() == nil {
		m.stop()
		m.current.stop()
	}
	m.crash(false)
	m.start()
}

func (f *fleet) deleteAgent(m *machine) {
	f.removable.Store(m.name, true)
	if proc := f.anyServer().running.Load(); proc != nil {
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		defer cancel()
		f.data.agentIsDeleted(m)
		f.notef("delete the agent %s: %v", m.name, client.For(proc.plane.Client(), workers).Delete(ctx, "", m.name))
	}
}

// takeOverName gives a new machine the name of an agent that is cut off and still runs.
func (f *fleet) takeOverName() {
	m := f.anyMachine()
	f.removable.Store(m.name, true)
	f.cut(m.host)
	if f.rand.IntN(2) == 0 {
		f.deleteAgent(m)
	} else {
		f.sleep(f.timeout)
	}
	f.sleep(f.raceOrSpan(time.Second))
	f.addMachine(m.name).start()
}

func (f *fleet) crashServers() {
	for i := range f.servers {
		f.servers[i].crash(f.rand.IntN(4) == 0)
	}
}

// shortenTimeout restarts the members with a timeout that an agent may not learn of.
func (f *fleet) shortenTimeout() {
	f.maybeCut(f.anyMachine())
	f.timeout = 4 * time.Second
	for i := range f.servers {
		f.servers[i].stop()
		f.servers[i].start()
	}
}
