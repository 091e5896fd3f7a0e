package scheduler

import "time"

// refusal is the decision on a unit that fits nowhere. It is reused for equivalent units until something changes.
type refusal struct {
	c  *Cycle
	d  decision
	at time.Time
}

// refusalAge is how long a refusal is reused: a plugin's verdict may depend on a change that causes no event.
const refusalAge = 10 * time.Second

// maxRefusals limits the cached refusals, each of which holds a reason for every target.
const maxRefusals = 64

// refusedLike returns the refusal of a unit that is equivalent to the one last passed to ask.
func (g *groups) refusedLike(c *Cycle) (refusal, bool) {
	r, ok := g.refusals[g.demand.whole()]
	return r, ok && g.asked && g.refusedOn == c.Snapshot && c.Nominated == "" && time.Since(r.at) < refusalAge
}

// refused records the decision on the unit last passed to ask.
func (g *groups) refused(c *Cycle, d decision) {
	fitsNowhere := d.Target == nil && d.Failed == nil
	if !g.asked || !fitsNowhere || c.Nominated != "" {
		return
	}
	if g.refusedOn != c.Snapshot || len(g.refusals) >= maxRefusals {
		g.refusals, g.refusedOn = make(map[string]refusal), c.Snapshot
	}
	g.refusals[g.demand.whole()] = refusal{c, d, time.Now()}
}
