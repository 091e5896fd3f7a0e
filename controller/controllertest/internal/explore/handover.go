package explore

import (
	"context"
	"slices"
	"time"
)

// electionRenewals is how many writes of Leases before the first step show that a process takes part in a leader election.
const electionRenewals = 3

// handovers lists the ways in which another process can take over after step i.
func (r *Run) handovers(i int) []fault {
	var out []fault
	if i > 0 && r.renewals >= electionRenewals {
		out = append(out, fault{failover, i, i, ""})
	}
	if i > 0 && len(r.previous) > 0 {
		out = append(out, fault{upgrade, i, i, ""})
	}
	return out
}

func (r *Run) plans(class string) bool {
	return slices.ContainsFunc(r.plan.faults, func(f fault) bool { return f.class == class })
}

// DeployPrevious is like Deploy for the version that runs until an upgrade, in the runs that have one.
func (r *Run) DeployPrevious(main func(context.Context, *Process) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.previous = append(r.previous, main)
	if r.runsPrevious() {
		r.launch(main)
	}
}

// runsPrevious reports whether an upgrade is still to come. The caller holds mu, as for renewed and failOver.
func (r *Run) runsPrevious() bool { return r.plans(upgrade) && !r.hasFired(upgrade) }

// Elect tells the run that the process supports leader election, and reports whether this run needs it. Other runs are much faster
// without the renewals.
func (p *Process) Elect() bool {
	p.locked(func(r *Run) { r.renewals += electionRenewals })
	return p.run.plans(failover)
}

// renewed notes that a process has written a Lease. The standby of a failover starts once the first process leads.
func (r *Run) renewed(p *Process) {
	if len(r.steps) == 1 {
		r.renewals++
	}
	switch {
	case p == r.standby: // the replicas have the same identity, or the Lease is not that of an election
		r.abandon()
	case r.electing:
		r.electing, r.changedAt = false, time.Now()
		r.note(entry{text: "the second replica becomes the leader"})
	case r.standby == nil && r.plans(failover) && !r.hasFired(failover):
		r.standby = r.start()
	}
}

// failOver kills the leader without releasing its Lease.
func (r *Run) failOver() {
	if r.standby == nil {
		r.abandon()
		return
	}
	r.kill()
	r.process, r.standby = r.standby, r.process // the run waits for both at its end
	r.electing = true
}
