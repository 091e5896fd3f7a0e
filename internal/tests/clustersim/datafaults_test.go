package clustersim_test

import (
	"context"
	"slices"
	"time"
)

// dataFaults omit clones, whose copies of a directory nothing can tell apart, and faults after which a unit may end or an agent is closed.
// Seeds 1 to 3, which CI runs, begin with the second to fourth.
var dataFaults = slices.Concat([]fleetFault{
	{"long loss of a machine", (*fleet).loseMachine},
	{"long loss of a machine, and a restore", (*fleet).restoreAfterLoss},
	{"all agents cut off during a loss", func(f *fleet) { f.outageDuringLoss(f.cutAllAgents) }},
	{"long outage of the control plane", (*fleet).longOutage},
	{"all agents cut off", (*fleet).cutAllAgents},
	{"outage of the control plane during a loss", func(f *fleet) { f.outageDuringLoss(f.longOutage) }},
	{"power cut", (*fleet).cutPower},
	{"scaling to zero", (*fleet).scaleToZero},
	{"restore without an agent", (*fleet).restoreWithoutAgent},
}, slices.DeleteFunc(slices.Clone(fleetFaults), func(f fleetFault) bool {
	return slices.Contains([]string{"machine cloned", "machine broken", expiryFault.name}, f.name)
}))

// outlastTimers sleeps until data that is lost from now on would have been given up.
func (f *fleet) outlastTimers() {
	f.sleep(f.timeout + giveUpAfter + 2*catchUp + f.span())
}

func (f *fleet) takeAway(m *machine) {
	if f.rand.IntN(2) == 0 {
		m.crash(true)
	} else {
		f.cut(m.host)
	}
}

// machineOfMember prefers the machines that run the most members.
func (f *fleet) machineOfMember() *machine {
	names := []string{pick(f.rand, lastingAgents...)}
	for _, r := range f.history.running() {
		if isMember(r.unit) {
			names = append(names, r.process.agent)
		}
	}
	return f.machineOf(pick(f.rand, names...))
}

func (f *fleet) loseMachine() {
	f.takeAway(f.machineOfMember())
	f.outlastTimers()
}

func (f *fleet) longOutage() {
	f.crashServers()
	f.outlastTimers()
	f.startServers()
}

func (f *fleet) startServers() {
	for i := range f.servers {
		f.servers[i].start()
	}
}

// outageDuringLoss takes a machine away for less than giveUpAfter, apart from an outage of the control plane in the middle of that.
// Only that outage is a span, since the time around it has to stay below giveUpAfter.
func (f *fleet) outageDuringLoss(outage func()) {
	lost := f.machineOfMember()
	f.takeAway(lost)
	f.sleep(f.timeout + upTo(f.rand, 2*time.Second))
	outage()
	for _, m := range f.machines {
		for _, host := range memberHosts {
			if m != lost {
				f.net.unblock(route{m.host, host}, route{host, m.host})
			}
		}
	}
	f.sleep(f.timeout + 5*time.Second + upTo(f.rand, 3*time.Second))
	f.endFaults()
}

// cutAllAgents is an outage in which the members keep their quorum.
func (f *fleet) cutAllAgents() {
	for _, m := range f.machines {
		f.net.separate(m.host, memberHosts...)
	}
	f.outlastTimers()
}

// cutPower switches everything off. The members return first, and then the agents one by one.
func (f *fleet) cutPower() {
	for _, m := range f.machines {
		m.crash(true)
	}
	f.longOutage()
	f.sleep(f.span())
	for _, i := range f.rand.Perm(len(agentNames)) {
		f.machineOf(agentNames[i]).start()
		f.sleep(f.raceOrSpan(5 * time.Second))
	}
}

// restoreAfterLoss restores a backup in which data is current that has since been given up.
func (f *fleet) restoreAfterLoss() {
	f.loseMachine()
	if f.endFaults(); f.ctx.Err() == nil {
		f.sleep(reconnectBound + f.span())
		f.history.setFaulty(true)
		f.restore()
	}
}

func (f *fleet) restoreWithoutAgent() {
	f.sleep(f.span()) // for data that the backup lacks
	f.takeAway(f.anyMachine())
	f.restore()
	f.sleep(3 * f.timeout)
}

func (f *fleet) scaleToZero() {
	if proc := f.anyServer().running.Load(); proc != nil {
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		defer cancel()
		_ = f.scale(ctx, proc.plane.Client(), 0) // other faults make it fail
	}
}
