package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// damage ranks a problem by the harm that it probably does. The most harmful have the lowest number.
func (p problem) damage() int {
	order := []string{
		checkDeleted, checkRegenerated, checkPanic, checkInvariant, checkScenario, checkFinalizer, checkUnavailable, checkErrors,
		checkWrites, checkRBAC, checkState, checkHistory, checkOverwritten, checkOrphaned, checkSurplus, checkRollout, checkRejected,
		checkReadiness, "", checkGeneration, checkRecreated, checkNoOp,
	}
	if p.isRecord() {
		return slices.Index(order, "")
	}
	return slices.Index(order, p.check)
}

// isRecord reports whether a problem is a difference in a field that only describes an object.
func (p problem) isRecord() bool {
	return within(p.aspect, "status") || strings.HasPrefix(p.aspect, "metadata.annotations.")
}

// field returns the aspect without generated keys. For the items of a list, which differ together, that is the list.
func (p problem) field() string {
	list, _, _ := strings.Cut(generatedKey.ReplaceAllString(p.aspect, ""), "[]")
	return list
}

// merged sorts findings by their damage, and folds those that probably have the cause of a more harmful one into that.
func merged(findings []*Finding) []*Finding {
	var out []*Finding
	byDamage := func(a, b *Finding) int { return cmp.Or(int(a.standing-b.standing), a.damage-b.damage) }
	for _, f := range slices.SortedStableFunc(slices.Values(findings), byDamage) {
		i := slices.IndexFunc(out, f.follows)
		if i < 0 {
			out = append(out, f)
			continue
		}
		out[i].Related = append(out[i].Related, f)
		for _, input := range f.Inputs {
			if !slices.Contains(out[i].Inputs, input) {
				out[i].Inputs = append(out[i].Inputs, input)
			}
		}
		out[i].Similar += f.Similar
		out[i].add(f.problems, f.entries)
	}
	return out
}

// trigger returns the input that the problem of an experiment depends on: an edited field, or another unusual input. It is empty for a
// problem that any input may show.
func (e evidence) trigger() string {
	id, _, _ := strings.Cut(e.run.plan.experiment, "#")
	switch {
	case id == "" || !e.dependsOnField():
		return ""
	case strings.HasPrefix(id, classEdit+" "):
		return id
	}
	return e.input
}

// follows reports whether two findings have the same cause. Findings of experiments do if they have the same trigger or experiment.
// Findings with faults do if the other one has this problem among its consequences, or the same request has been disturbed.
func (f *Finding) follows(other *Finding) bool {
	switch {
	case f.standing != other.standing:
		return false
	case f.trigger != "" && other.trigger != "":
		return f.trigger == other.trigger || f.Replay == other.Replay
	case len(f.Faults) == 0 || len(other.Faults) == 0:
		return false
	}
	return (f.request != "" && f.request == other.request && f.Check == other.Check) ||
		slices.ContainsFunc(other.shown, func(p problem) bool { return p.check == f.Check && p.subject() == f.shown[0].subject() })
}

// add adds the problems and entries of a further case.
func (f *Finding) add(problems []problem, entries []string) {
	for _, p := range problems {
		if !slices.ContainsFunc(f.problems, p.same) {
			f.problems = append(f.problems, p)
		}
	}
	f.entries = slices.Compact(slices.Sorted(slices.Values(slices.Concat(f.entries, entries))))
}

// otherResults returns the lines about objects that only further cases of the finding have, since Ignore and the file cover those too.
func (f *Finding) otherResults() string {
	const most = 8
	var out strings.Builder
	lines := results(slices.DeleteFunc(slices.Clone(f.problems), func(p problem) bool {
		return p.object == "" || strings.Contains(f.Text, "  "+p.object+": ")
	}))
	if len(lines) > most {
		lines = append(lines[:most], fmt.Sprintf("... %d more", len(lines)-most))
	}
	for i, text := range lines {
		if i == 0 {
			out.WriteString("  results of similar cases:\n")
		}
		line, _, _ := strings.Cut(text, "\n")
		fmt.Fprintf(&out, "      %s\n", shorten(line, 300))
	}
	return out.String()
}

// ignoreCalls returns the lines with the calls of Ignore that remove all cases of the finding. It is empty if there are none.
func (f *Finding) ignoreCalls() string {
	if first := f.shown[0]; first.object == "" || first.check == checkInvariant {
		return ""
	}
	aspects := map[string][]string{} // by pattern
	objects := map[string][]string{} // by kind and aspect
	for _, p := range f.problems {
		objects[kindIn(p.object)+" "+p.field()] = append(objects[kindIn(p.object)+" "+p.field()], p.object)
	}
	for _, p := range f.problems {
		const many = 3 // the number of objects from which their kind stands for them
		pattern := p.object
		switch {
		case p.object == "":
			continue
		case p.check == checkNoOp && len(f.problems) > 1:
			pattern = "*"
		case p.aspect != "" && len(slices.Compact(slices.Sorted(slices.Values(objects[kindIn(p.object)+" "+p.field()])))) >= many:
			pattern = kindIn(p.object)
		}
		aspect := p.field()
		if p.check == checkState && p.aspect == "" { // the object is missing, which leaves its other checks in force
			aspect = checkState
		}
		aspects[pattern] = append(aspects[pattern], aspect)
	}
	var calls []string
	for _, pattern := range slices.Sorted(maps.Keys(aspects)) {
		args := []string{strconv.Quote(pattern)}
		if !slices.Contains(aspects[pattern], "") {
			for _, aspect := range slices.Compact(slices.Sorted(slices.Values(aspects[pattern]))) {
				args = append(args, strconv.Quote(aspect))
			}
		}
		calls = append(calls, "t.Ignore("+strings.Join(args, ", ")+")")
	}
	condition := "if this is intended"
	if len(f.Faults) > 0 && (f.Check == checkState || f.Check == checkOrphaned) {
		condition = "either run may be the wrong one; if both are right"
	}
	if len(calls) == 1 {
		return fmt.Sprintf("  %s: %s\n", condition, calls[0])
	}
	return fmt.Sprintf("  %s:\n      %s\n", condition, strings.Join(calls, "\n      "))
}

// results returns a line for each problem, but only one for the items of a list.
func results(problems []problem) []string {
	var out []string
	for i, p := range problems {
		sameList := func(q problem) bool {
			return q.object == p.object && q.field() == p.field() && strings.Contains(q.aspect, "[]")
		}
		line := strings.TrimPrefix(p.object+": "+strings.TrimSpace(p.text), ": ")
		if sameList(p) && slices.ContainsFunc(problems[:i], sameList) {
			continue
		}
		if sameList(p) && slices.ContainsFunc(problems[i+1:], sameList) {
			line += " (and other fields of " + p.field() + ")"
		}
		out = append(out, line)
	}
	return out
}
