package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// maxFormerUnits limits the rows on the page of a lost machine, until the viewer asks for all.
const maxFormerUnits = 50

// formerUnits is what ran on an agent or a node that is not ready.
type formerUnits struct {
	Rows       []formerUnit // those that have not left first, then the latest to leave
	More       more
	Incomplete bool // the viewer cannot list some units, or the events
}

type formerUnit struct {
	item
	Fate           string // in a few words; Machine follows it
	Machine, Where string // the name of the machine that has it now, and the link to that
	Left           time.Time
}

// whereabouts is where a unit is, and from where it was last taken.
type whereabouts struct {
	agent  string
	ended  bool
	last   string    // the agent of its last stop
	leftAt time.Time // the time of that stop; zero if the unit itself has caused it
}

// whereabouts returns nil unless the status is that of a unit.
func (s *wireStatus) whereabouts() *whereabouts {
	if !s.isUnit() {
		return nil
	}
	w := &whereabouts{agent: s.Agent, ended: slices.Contains([]string{"Succeeded", "Failed", "Canceled"}, s.Phase)}
	stop := s.Keelson.LastStop
	w.last = stop.Agent
	byItself := unitstate.IsFailure(stop.Reason) || stop.Reason == unitstate.ReasonCompleted || stop.Reason == unitstate.ReasonAsleep
	if !byItself && stop.Reason != unitstate.ReasonCanceled {
		w.leftAt = parseTime(stop.At)
	}
	return w
}

// formerUnits reads the units and the events as the viewer. A status has only the last stop, which the next one replaces, and a deleted
// unit has none. An event lasts for Config.EventTTL, and can be dropped. So each source adds what the other may lack.
func (v *viewer) formerUnits(ctx context.Context, p *page, machine string) *formerUnits {
	kinds := v.resources.filter(func(r *resource) bool { return r.has("log") && r.custom() })
	if p.Resource.Name() == "nodes" {
		kinds = v.resources.named("pods")
	}
	departures, err := v.departures(ctx, p, machine)
	out := &formerUnits{Incomplete: err != nil}

	for _, l := range v.listAll(ctx, kinds, p.Namespace) {
		if l.err != nil {
			out.Incomplete = true
			continue
		}
		if isOfOtherPool := l.table.column("Starts") >= 0 && l.table.column(p.Resource.Kind) < 0; isOfOtherPool {
			continue // whose agents may have the same names
		}
		for _, r := range l.table.rows {
			if unit, ranHere := formerUnitOf(p, l, r, machine, departures[r.uid].Last); ranHere {
				out.Rows = append(out.Rows, unit)
			}
			delete(departures, r.uid)
		}
		for _, e := range departures {
			if o := e.Object; v.resources.byKind(o.APIVersion, o.Kind) == l.resource {
				gone := item{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
				out.Rows = append(out.Rows, formerUnit{item: gone, Fate: "deleted", Left: e.Last})
			}
		}
	}

	now := time.Now()
	slices.SortFunc(out.Rows, func(a, b formerUnit) int {
		byTime := cmp.Or(b.Left, now).Compare(cmp.Or(a.Left, now))
		return cmp.Or(byTime, strings.Compare(a.Namespace, b.Namespace), compareNaturally(a.Name, b.Name))
	})
	if len(out.Rows) > maxFormerUnits && p.Param("units") != "all" {
		out.More = more{Count: len(out.Rows) - maxFormerUnits, Link: p.With("units", "all")}
		out.Rows = out.Rows[:maxFormerUnits]
	}
	return out
}

// formerUnitOf reports whether a unit or a pod is on a machine or has left it. left is the time of its event, or zero.
func formerUnitOf(p *page, l listing, r *row, machine string, left time.Time) (_ formerUnit, ranHere bool) {
	w := r.whereabouts
	if w == nil {
		w = &whereabouts{agent: l.table.cell(r, "Node"), ended: r.health.State == "Completed"}
	}
	if w.last == machine {
		left = cmp.Or(w.leftAt, left)
	}

	unit := formerUnit{item: itemOf(p, l.resource, r), Left: left}
	switch {
	case w.agent == machine && !w.ended:
		unit.Fate, unit.Left = "still bound here", time.Time{}
	case left.IsZero():
		return unit, false
	case w.agent == machine:
		unit.Fate = "ended here"
	case w.agent != "":
		unit.Fate, unit.Machine = "moved to", w.agent
	case w.last != machine && w.last != "": // as when it has fallen asleep since
		unit.Fate, unit.Machine = "last ran on", w.last
	default:
		unit.Fate = "on no machine"
	}
	unit.Where = p.ObjectLink(p.Resource, "", unit.Machine)
	return unit, true
}

// departures returns the latest event with which each unit or pod was taken from a machine.
func (v *viewer) departures(ctx context.Context, p *page, machine string) (map[types.UID]event, error) {
	reason, phrase := "Unbound", "From "+machine+": "
	if p.Resource.Name() == "nodes" {
		reason, phrase = "TaintManagerEviction", "Deleting the pod: node "+machine+" "
	}
	events, err := v.events(ctx, p.Namespace, fields.Set{"reason": reason})
	latest := map[types.UID]event{}
	for _, e := range slices.Backward(events) {
		if strings.Contains(e.Message, phrase) {
			latest[e.Object.UID] = e
		}
	}
	return latest, err
}
