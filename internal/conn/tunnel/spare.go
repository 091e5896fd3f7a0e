package tunnel

import (
	"errors"
	"time"
)

const (
	// The pause between attempts to open spare tunnels grows with the outage. The pause for a server that has rejected an attempt grows
	// further.
	minSparePause    = time.Second
	maxSparePause    = 8 * time.Second
	maxRejectedPause = 5 * time.Minute

	// sparesPerSecond is how many attempts the agents of one member sustain together.
	sparesPerSecond = 25

	// spareBurst lets an agent get past a silent member behind a load balancer. unreachableBurst gets it past a silent majority.
	spareBurst       = 4
	unreachableBurst = 12

	// maxSpareCost lets an agent afford new spares to three members by the time that they close the idle ones.
	maxSpareCost = idleTimeout / 3
)

// spareBudget is a token bucket for an agent's attempts to open spare tunnels. An overloaded member looks like a silent one again and
// again, so without it a fleet's TLS handshakes would sustain the overload. The argument fleet is notice.Pulse.
type spareBudget struct{ full time.Time }

func spareCost(fleet int) time.Duration {
	return min(time.Duration(fleet)*time.Second/sparesPerSecond, maxSpareCost)
}

func (b *spareBudget) allows(fleet, burst int) bool {
	return time.Until(b.full) <= time.Duration(burst-1)*spareCost(fleet)
}

func (b *spareBudget) spend(fleet int) {
	b.full = time.Now().Add(max(0, time.Until(b.full)) + spareCost(fleet))
}

// spareSpread returns the time over which a fleet begins to open spares, so that a short pause of its member alarms only a part of it.
func spareSpread(fleet int) time.Duration { return spareCost(fleet) / 3 }

// epochGrace returns the time over which a fleet that has lost its Standbys replaces its tunnels. Most likely they still work.
func epochGrace(fleet int) time.Duration { return (3 * spareCost(fleet)).Truncate(time.Second) }

func (r *openerRun) openSpares() {
	if ends := r.epoch.ends; !ends.IsZero() && !time.Now().Before(ends) {
		r.epoch = newEpoch()
	}
	age, e := time.Since(r.outage), r.epoch
	r.timer.Reset(max(min(age/4, maxSparePause), minSparePause))
	burst := spareBurst
	if len(e.open) == 0 && r.silent == "" {
		burst = unreachableBurst
	}
	if !r.agent.Serving() || !r.budget.allows(r.fleet, burst) {
		return
	}
	for _, server := range r.agent.Servers() {
		overloaded := server == r.silent && r.agent.Direct(server) // if it runs at all
		if overloaded || e.open[server] > 0 || time.Now().Before(e.paused[server]) {
			continue
		}
		r.open(server, offer{spare: true}, func(err error) {
			switch {
			case errors.As(err, new(*rejection)):
				e.paused[server] = time.Now().Add(min(age, maxRejectedPause))
			case err != nil && len(e.open) > 0:
				e.paused[server] = time.Now().Add(r.unreachablePause(age))
			}
		})
	}
}

// unreachablePause returns how long an agent that has a tunnel leaves a server alone that has not responded. A frozen member gets all
// pending attempts at once when it continues, just when its agents reconnect. Meanwhile it can relay through that tunnel.
func (r *openerRun) unreachablePause(age time.Duration) time.Duration {
	pause := min(2*(age+OpenTimeout), epochGrace(r.fleet))
	return pause/2 + r.agent.Spread(pause)
}
