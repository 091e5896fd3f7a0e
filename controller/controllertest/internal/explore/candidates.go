package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
)

const (
	maxSpan    = 3 // steps that one fault lasts through
	maxRepeats = 2 // occurrences, in one step, of a request that changes nothing, at which faults are placed
)

// candidates lists the faults that can be placed in a finished run, by class.
func (r *Run) candidates() []fault {
	var out []fault
	for i, s := range r.steps {
		out = append(out, r.atRequests(i, s)...)
		out = append(out, r.duringStep(i, s)...)
		if s.rest != nil {
			out = append(out, fault{restart, i, i, ""})
			out = append(out, r.staleViews(i)...)
			out = slices.Concat(out, r.tamperings(i), r.podFaults(i), r.foreignChanges(i), r.handovers(i))
		}
	}
	order := classes()
	slices.SortStableFunc(out, func(a, b fault) int {
		return cmp.Or(slices.Index(order, a.class)-slices.Index(order, b.class), (a.last-a.step)-(b.last-b.step))
	})
	return out
}

// overlaps reports whether steps first to last can follow one another without rest in between. That requires steps that
// act through the API alone and do not wait.
func (r *Run) overlaps(first, last int) bool {
	return first > 0 && last < len(r.steps) && !slices.ContainsFunc(r.steps[first:last+1], func(s *step) bool { return !s.plain })
}

func (r *Run) atRequests(i int, s *step) []fault {
	var out []fault
	for _, q := range s.requests {
		add := func(classes ...string) {
			for _, class := range classes {
				out = append(out, fault{class, i, i, q.address})
			}
		}
		if !q.changed && q.occurrence > maxRepeats {
			continue
		}
		if add(failure); s.concurrent {
			add(delay)
		}
		if !q.changed {
			continue
		}
		add(lostReply, crashAfter, crashBefore)
		if q.occurrence == 1 {
			add(outage)
		}
		if q.verb == client.Update || q.verb == client.Patch || q.verb == client.Delete {
			add(conflict)
		}
		add(r.races(q)...)
		if r.overlaps(i, i+1) {
			add(overtake, crashLong)
		}
	}
	return out
}

func (r *Run) duringStep(i int, s *step) []fault {
	if i == 0 || !s.deployed {
		return nil
	}
	out := []fault{{late, i, i, ""}}
	for last := i; last == i || (last < i+maxSpan && r.overlaps(i, last)); last++ {
		out = append(out, fault{down, i, last, ""}, fault{missed, i, last, ""})
		if last > i+1 {
			continue
		}
		if slices.ContainsFunc(s.writes, func(w *write) bool { return w.actor == byCluster }) {
			out = append(out, fault{slowCluster, i, last, ""})
		}
		for _, kind := range slices.Sorted(maps.Keys(s.events)) {
			if r.steps[last].events[kind] {
				out = append(out, fault{lag, i, last, kind}, fault{missed, i, last, kind})
			}
		}
	}
	return out
}

// staleViews lists the restarts after step i on each earlier state on which the controller has acted or rested.
func (r *Run) staleViews(i int) []fault {
	var out []fault
	seen := map[int64]bool{r.steps[i].revision: true}
	add := func(revision int64, target string) {
		if !seen[revision] {
			seen[revision] = true
			out = append(out, fault{stale, i, i, target})
		}
	}
	for j, s := range r.steps[:i+1] {
		for _, q := range s.requests {
			if q.changed {
				add(q.revision, fmt.Sprintf("%d:%s", j, q.address))
			}
		}
		if s.rest != nil {
			add(s.revision, fmt.Sprint(j))
		}
	}
	return out
}

// holdTime is how long a fault holds something back in a step. Missing the events of a kind lasts until the cluster has
// finished with it, for example until a pod that the controller deleted is gone.
func (r *Run) holdTime(f fault, step int) time.Duration {
	if f.class == podSlow {
		return unreadyLimit * r.cfg.Quiet
	}
	if f.class == podTerminating {
		return r.cfg.Quiet / 2
	}
	d := holdTime
	if f.class != missed || f.target == "" || step >= len(r.ref.base.steps) {
		return d
	}
	s := r.ref.base.steps[step]
	for _, w := range s.writes {
		isTargetDeletion := w.actor == byCluster && w.verb == client.Delete && w.kind.Name == f.target
		if after := w.at.Sub(s.began); isTargetDeletion && after < r.cfg.Quiet {
			d = max(d, after+time.Second)
		}
	}
	return d
}
