package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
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
	if e.at = time.Now(); !rungroup.IsClosed(r.ended) {
		r.timeline = append(r.timeline, e)
	}
}

// describe returns a description of a write, such as "update Pod default/web: metadata.labels.app".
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

// history returns the timeline of a finished run. For the steps before the first fault, it has only the names. Repeated lines are counted.
// Long stretches keep the lines about the objects that have problems.
func (r *Run) history(problems []problem) []string {
	from := slices.IndexFunc(r.timeline, func(e entry) bool { return e.fault })
	for from > 0 && !r.timeline[from].heading {
		from--
	}
	var out, stretch []string
	counts := map[string]int{}
	flush := func() {
		for _, line := range excerpt(stretch, problems) {
			if counts[line] > 1 {
				line += fmt.Sprintf(" (%d times)", counts[line])
			}
			out = append(out, "    "+line)
		}
		stretch, counts = nil, map[string]int{}
	}
	unrelated := r.unrelatedSamples(problems)
	for i, e := range r.ordered() {
		switch text := r.line(e); {
		case e.write != nil && slices.ContainsFunc(r.lineage(e.write.uid), func(uid string) bool { return unrelated[uid] }):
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

// unrelatedSamples returns the UIDs of the primary samples that own none of the objects with problems, if another one does.
func (r *Run) unrelatedSamples(problems []problem) map[string]bool {
	if r.script == nil {
		return nil
	}
	out, primaries := map[string]bool{}, r.script.samples.of(primary)
	for uid, b := range r.births {
		if slices.ContainsFunc(primaries, func(o *sample) bool { return o.id == b.id }) {
			out[uid] = true
		}
	}
	related := map[id]bool{}
	for uid, b := range r.births {
		if slices.ContainsFunc(problems, func(p problem) bool { return p.object == r.nameOf(b.id) }) {
			for _, owner := range r.lineage(uid) {
				if out[owner] {
					related[r.births[owner].id] = true
				}
			}
		}
	}
	maps.DeleteFunc(out, func(uid string, _ bool) bool { return len(related) == 0 || related[r.births[uid].id] })
	return out
}

// excerpt shortens a stretch of the timeline. It prefers lines about the problems, then lines other than status updates, and then those
// near either end.
func excerpt(lines []string, problems []problem) []string {
	const most = 8
	if len(lines) <= most+1 {
		return lines
	}
	rank := map[string]int{}
	for i, line := range lines {
		_, message, _ := strings.Cut(strings.TrimRight(line, "."), ": ")
		relevant := slices.ContainsFunc(problems, func(p problem) bool {
			return (p.object != "" && strings.Contains(line, p.object)) || (message != "" && strings.Contains(p.text, message))
		})
		rank[line] = min(i, len(lines)-1-i)
		if !relevant {
			rank[line] += 2 * len(lines)
		}
		if strings.Contains(line, " status") {
			rank[line] += len(lines)
		}
	}
	kept := slices.SortedStableFunc(slices.Values(lines), func(a, b string) int { return rank[a] - rank[b] })[:most]
	out := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !slices.Contains(kept, line) })
	return append(out, fmt.Sprintf("(%d other lines)", len(lines)-most))
}

func (e entry) by(a actor) bool { return e.write != nil && e.write.actor == a }

// ordered returns the timeline with the concurrent writes of the cluster in a fixed order.
func (r *Run) ordered() []entry {
	out := slices.Clone(r.timeline)
	// The cluster may react to a request before the request and its fault are noted. The gate lets only one through at an instant.
	for i, e := range out {
		staysInPlace := r.ungated || e.heading || e.by(byTest) || e.by(byCluster)
		if staysInPlace {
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
	changesNothing := e.call != nil && !e.call.changed
	switch {
	case changesNothing && len(r.externals) > 0 && !slices.ContainsFunc(r.fired, func(f fault) bool { return f.target == e.call.address }):
		return ""
	case w == nil:
		return shorten(r.script.abbreviate(e.text), 160)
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
