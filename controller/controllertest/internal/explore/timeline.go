package explore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// entry is a line of the timeline.
type entry struct {
	at      time.Time
	text    string
	write   *write   // in place of text
	call    *request // that text names
	heading bool
	fault   bool
}

// note adds to the timeline. The caller holds mu.
func (r *Run) note(e entry) {
	if e.at = time.Now(); !closed(r.ended) {
		r.timeline = append(r.timeline, e)
	}
}

// describe says what a write has done, such as "update Pod default/web: metadata.labels.app".
func (r *Run) describe(w *write) string {
	text := strings.TrimSpace(fmt.Sprint(w.verb, " ", r.nameOf(w.id), " ", w.subresource))
	if w.old == nil || w.new == nil {
		return text
	}
	paths := slices.DeleteFunc(r.changedFields(w), func(path string) bool { return path == "status.observedGeneration" && w.subresource == "" })
	if len(paths) > 3 {
		paths = append(paths[:3], "...")
	}
	return strings.TrimSuffix(text+": "+strings.ReplaceAll(strings.Join(paths, ", "), "[]", ""), ": ")
}

// history returns the timeline of a finished run. Of the steps before the first fault, or before the last step, it has only
// the names. Repeated lines are counted, and long stretches are cut in the middle.
func (r *Run) history() []string {
	from := slices.IndexFunc(r.timeline, func(e entry) bool { return e.fault })
	if from < 0 {
		from = len(r.timeline) - 1
	}
	for from > 0 && !r.timeline[from].heading {
		from--
	}
	var out, stretch []string
	counts := map[string]int{}
	flush := func() {
		const edge = 6
		for i, line := range stretch {
			if counts[line] > 1 {
				line += fmt.Sprintf(" (%d times)", counts[line])
			}
			if cut := len(stretch) - 2*edge; cut < 2 || i < edge || i >= edge+cut {
				out = append(out, "    "+line)
			} else if i == edge {
				out = append(out, fmt.Sprintf("    ... %d more", cut))
			}
		}
		stretch, counts = nil, map[string]int{}
	}
	for i, e := range r.ordered() {
		switch text := r.line(e); {
		case e.heading:
			flush()
			out = append(out, text)
		case e.fault:
			flush()
			out = append(out, "  > "+text)
		case i >= from && text != "":
			if counts[text]++; counts[text] == 1 {
				stretch = append(stretch, text)
			}
		}
	}
	flush()
	return out
}

func (e entry) by(a actor) bool { return e.write != nil && e.write.actor == a }

// ordered returns the timeline with the concurrent writes of the cluster in a fixed order.
func (r *Run) ordered() []entry {
	out := slices.Clone(r.timeline)
	// The cluster may react to a request before the request and its fault are noted. The gate lets only one through at an instant.
	for i, e := range out {
		if r.ungated || e.heading || e.by(byTest) || e.by(byCluster) {
			continue
		}
		for ; i > 0 && out[i-1].by(byCluster) && out[i-1].at.Equal(e.at); i-- {
			out[i-1], out[i] = e, out[i-1]
		}
	}
	for i := 0; i < len(out); i++ {
		first := i
		for i < len(out) && out[i].by(byCluster) {
			i++
		}
		slices.SortStableFunc(out[first:i], func(a, b entry) int { return strings.Compare(r.nameOf(a.write.id), r.nameOf(b.write.id)) })
	}
	return out
}

func (r *Run) line(e entry) string {
	w := e.write
	switch {
	case e.call != nil && !e.call.changed && len(r.externals) > 0 && !slices.ContainsFunc(r.fired, func(f fault) bool { return f.target == e.call.address }):
		return ""
	case w == nil:
		return shorten(e.text, 160)
	case w.actor == byProcess:
		return r.describe(w)
	case w.actor == byCluster && w.verb == client.Delete && r.ref.subjects[r.nameOf(w.id)]:
		return r.describe(w) + " (by the cluster)"
	}
	return ""
}

func shorten(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit]) + "..."
	}
	return text
}

// explain returns the report of a finished run that has problems.
func (r *Run) explain() string {
	var out strings.Builder
	var faults []string
	for _, f := range r.fired {
		faults = append(faults, f.describe())
	}
	headline := map[string]string{
		checkState: "the state is wrong", checkDeleted: "an object is deleted by mistake", checkOrphaned: "an object is left behind",
		checkFinalizer: "a deletion never finishes", checkWrites: "the controller never comes to rest", checkErrors: "a reconcile fails forever",
		checkOverwritten: "another client's change is overwritten", checkInvariant: "an invariant is violated", checkPanic: "the controller panics",
		checkScenario: "the scenario fails",
	}[r.problems[0].check]
	if len(faults) == 0 {
		fmt.Fprintf(&out, "%s, even without faults\n", headline)
	} else {
		fmt.Fprintf(&out, "%s if %s\n", headline, strings.Join(faults, ", and then "))
	}
	for _, line := range r.history() {
		fmt.Fprintf(&out, "  %s\n", line)
	}
	out.WriteString("  result:\n")
	const most = 8
	for i, p := range r.problems {
		if i == most {
			fmt.Fprintf(&out, "      ... %d more\n", len(r.problems)-most)
			break
		}
		text := strings.TrimPrefix(p.object+": "+strings.TrimSpace(p.text), ": ")
		fmt.Fprintf(&out, "      %s\n", strings.ReplaceAll(shorten(text, 4000), "\n", "\n      "))
	}
	if p := r.problems[0]; p.object != "" && p.check != checkInvariant {
		fmt.Fprintf(&out, "  if this is intended: t.Ignore(%s)\n", strings.TrimSuffix(fmt.Sprintf("%q, %q", p.object, p.aspect), `, ""`))
	}
	return out.String()
}

// signature is equal for runs that probably show the same bug.
func (r *Run) signature() string {
	p := r.problems[0]
	kind, _, _ := strings.Cut(p.object, " ")
	if p.check == checkInvariant {
		kind = p.object
	}
	return fmt.Sprint(p.check, " ", kind, " ", cmp.Or(p.aspect, "-"))
}
