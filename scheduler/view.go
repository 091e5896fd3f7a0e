package scheduler

import "k8s.io/apimachinery/pkg/types"

// view is a consistent copy of the parts of the cache that a cycle on groups of targets needs.
type view struct {
	changed []change  // since the targets were last classified
	peered  []change  // if requested: all targets with peers, and possibly others
	end     uint64    // of the journal
	whole   *Snapshot // nil unless requested
	terms   uint64    // the version of the terms that affect other units

	nominated map[string][]*Unit // by target, the nominated units whose capacity the unit may not take; may be nil
}

type change struct {
	slot  int
	now   *Target // nil if it is gone
	peers bool    // it may have peers, or has nominated units
}

// peers describes the placed units whose location affects a unit.
type peers struct {
	owner   types.UID      // units of this controller, if not empty
	about   []uint64       // units that have one of these terms
	matched []AffinityTerm // units that match one of these terms
	kept    bool           // some units are nominated
}

// view returns the changes after the first seen entries of the journal and, if requested, the targets with peers and the full snapshot. It
// returns false if that is not enough: the unit itself is nominated, or a unit whose priority may change is, or hostnames are not unique
// among targets.
func (c *cache) view(u *Unit, seen uint64, whole bool, p *peers, peered bool, v *view) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	v.changed, v.peered, v.end = v.changed[:0], v.peered[:0], c.changes.end()
	_, v.terms = c.terms.all()
	// Class keys leave out the hostname, which is sound only while each target is a topology domain of its own; see Grouping.Target.
	if c.twins > 0 {
		return false
	}

	// The unit must leave capacity for nominated units of at least its own priority.
	v.nominated = nil
	priority := u.Priority()
	for key, claim := range c.claims {
		if !c.waits(key) {
			continue // it is placed, so its target counts it already
		}
		// Without p.kept, the nomination is newer than the demand, which therefore lacks the unit's priority.
		if key == u.key || ranked(claim.unit) || !p.kept {
			return false
		}
		if claim.unit.Priority() >= priority {
			if v.nominated == nil {
				v.nominated = make(map[string][]*Unit)
			}
			v.nominated[claim.target] = append(v.nominated[claim.target], claim.unit)
		}
	}

	on, anywhere := c.where(p)
	changed, complete := c.changes.since(seen)
	for _, slot := range changed {
		v.changed = append(v.changed, c.change(int(slot), on, anywhere, v.nominated))
	}
	if !complete {
		// The journal has dropped entries that the caller has not seen, so any target may have changed.
		for slot := range c.slots {
			v.changed = append(v.changed, c.change(slot, on, anywhere, v.nominated))
		}
	}

	// A new overlay needs all targets with peers, changed or not. A target may be listed twice, which update tolerates.
	if peered {
		for name := range v.nominated {
			if t := c.targets[name]; t != nil && t.Node != nil {
				v.peered = append(v.peered, change{t.slot(), t, true})
			}
		}
		for _, names := range on {
			for name := range names {
				if t := c.targets[name]; t.Node != nil {
					v.peered = append(v.peered, change{t.slot(), t, true})
				}
			}
		}
		for slot := 0; anywhere && slot < len(c.slots); slot++ {
			if ch := c.change(slot, on, anywhere, nil); ch.peers {
				v.peered = append(v.peered, ch)
			}
		}
	}

	// The full snapshot is taken under the same lock, so that it shows the same state as the changes.
	if v.whole = nil; whole {
		v.whole = c.takeLocked()
	}
	return true
}

// where returns tallies that together include all targets with peers, or reports that peers may be anywhere.
func (c *cache) where(p *peers) (on []map[string]int, anywhere bool) {
	if with := c.siblings[p.owner]; len(with) > 0 {
		on = append(on, with)
	}
	for _, id := range p.about {
		if term := c.terms.byID[id]; term != nil {
			on = append(on, term.on)
		}
	}
	for i := range p.matched {
		with, ok := c.labels.find(p.matched[i].selector, c.placed)
		if !ok {
			return nil, true
		}
		on = append(on, with...)
	}
	return on, false
}

func (c *cache) change(slot int, on []map[string]int, anywhere bool, nominated map[string][]*Unit) change {
	ch := change{slot: slot, now: c.slots[slot]}
	if ch.now == nil {
		return ch
	}
	if ch.peers = len(nominated[ch.now.Name]) > 0; ch.peers || len(ch.now.Units) == 0 {
		return ch
	}
	ch.peers = anywhere
	for i := 0; i < len(on) && !ch.peers; i++ {
		ch.peers = on[i][ch.now.Name] > 0
	}
	return ch
}

// keeps reports whether any unit is nominated.
func (c *cache) keeps() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.claims) > 0
}

// placedTerms returns the terms of placed units that affect other units, their version, and the number of changes to namespace labels.
func (c *cache) placedTerms() (all []*AffinityTerm, version, relabelled uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, version = c.terms.all()
	return all, version, c.relabelled
}
