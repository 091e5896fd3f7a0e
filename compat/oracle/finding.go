package oracle

import (
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// Finding is one difference between two answers to a Step.
type Finding struct {
	// Signature is the same for differences that probably have the same cause. It has no names, values or indexes.
	Signature string
	// Detail shows both sides.
	Detail string
	// Reason explains why the difference is intended. It is empty for all others.
	Reason string

	field string // the path of the field that differs or that a cause names; empty if there is no single one

	Inconclusive bool // the clock may have caused it; see spansSeconds
}

// Diff compares Keelson's answer to the last of the steps with kube-apiserver's. Diverged reports that the servers may now store different objects,
// so that later answers are not comparable.
func Diff(steps Sequence, want, got Answer) (found []Finding, diverged bool) {
	step := steps[len(steps)-1]
	if step.Cleanup {
		return nil, false
	}
	stored := step.Method != http.MethodGet && !strings.Contains(step.Path, "dryRun=All")
	diverged = want.Succeeded() != got.Succeeded() && (stored || step.Required || step.Until != "")
	if step.Unchecked || want.Status == noResponse || reflect.DeepEqual(want, got) {
		return nil, diverged
	}
	if want.Status != got.Status {
		found = statusFindings(want, got)
	} else {
		found = answerFindings(want, got)
	}
	for i := range found {
		f := &found[i]
		if f.Reason == "" && !lenient(want, got) {
			f.Reason = intendedReason(steps, want, *f)
		}
		diverged = diverged || (stored && want.Succeeded() && !strings.HasPrefix(f.Signature, "warning"))
	}
	return found, diverged
}

// cause is an entry of details.causes in a Status.
type cause struct{ field, reason, message string }

func (c cause) String() string { return c.field + ": " + c.message }

func (c cause) signature() string { return tail(c.field, 2) + ": " + shape(c.message) }

func (c cause) finding(how, detail string) Finding {
	return Finding{Signature: "cause " + how + ": " + c.signature(), Detail: detail, field: c.field}
}

func causesOf(a Answer) []cause {
	list, _ := At(a.Body, []any{"details", "causes"}).([]any)
	var out []cause
	for _, c := range list {
		out = append(out, cause{stringAt(c, "field"), stringAt(c, "reason"), stringAt(c, "message")})
	}
	return out
}

func stringAt(v any, key string) string {
	s, _ := At(v, []any{key}).(string)
	return s
}

func statusFindings(want, got Answer) []Finding {
	prefix := fmt.Sprintf("status %d, not %d: ", got.Status, want.Status)
	detail := fmt.Sprintf("kube-apiserver %d %s, Keelson %d %s", want.Status, stringAt(want.Body, "message"), got.Status, stringAt(got.Body, "message"))
	if message := stringAt(want.Body, "message"); message != "" && message == stringAt(got.Body, "message") {
		return []Finding{{Signature: prefix + "the same message", Detail: detail}}
	}
	rejection := want
	if want.Succeeded() {
		rejection = got
	}
	causes := causesOf(rejection)
	if len(causes) == 0 {
		return []Finding{{Signature: prefix + shape(stringAt(rejection.Body, "message")), Detail: detail}}
	}
	if !want.Succeeded() && !got.Succeeded() { // the other side's message says more about why
		return []Finding{{Signature: prefix + shape(stringAt(got.Body, "message")), Detail: detail}}
	}
	var out []Finding
	for _, c := range causes {
		out = append(out, Finding{Signature: prefix + c.signature(), Detail: detail, field: c.field})
	}
	return out
}

func answerFindings(want, got Answer) []Finding {
	if g := causesOf(got); aloneBlamesPatch(g, want) {
		signature := "JSON patch does not apply"
		if strings.HasPrefix(g[0].message, "Invalid value") {
			signature = "patched object does not decode"
		}
		return []Finding{{Signature: signature, Detail: fmt.Sprintf("kube-apiserver %s, Keelson %s", stringAt(want.Body, "message"), g[0])}}
	}
	if w := causesOf(want); aloneBlamesPatch(w, got) {
		return []Finding{{Signature: "patched object decodes", Detail: fmt.Sprintf("kube-apiserver %s, Keelson %s", w[0], stringAt(got.Body, "message"))}}
	}
	if message := stringAt(got.Body, "message"); strings.HasPrefix(message, "patch ") && strings.Contains(message, ": apiVersion ") {
		return []Finding{{Signature: "patch of apiVersion", Detail: fmt.Sprintf("kube-apiserver %d causes, Keelson %.200s", len(causesOf(want)), strings.ReplaceAll(message, "\n", " "))}}
	}
	if len(causesOf(want)) > 64 && len(causesOf(got)) == 64 {
		return []Finding{{Signature: "only 64 causes", Detail: fmt.Sprintf("kube-apiserver has %d", len(causesOf(want)))}}
	}
	var out []Finding
	extra := without(got.Warnings, want.Warnings)
	for _, w := range without(want.Warnings, got.Warnings) {
		if i := slices.IndexFunc(extra, func(g string) bool { return warningShape(g) == warningShape(w) }); i >= 0 {
			out = append(out, Finding{Signature: "warning text: " + warningShape(w), Detail: fmt.Sprintf("kube-apiserver %s, Keelson %s", w, extra[i])})
			extra = slices.Delete(extra, i, i+1)
			continue
		}
		if strings.HasPrefix(stringAt(got.Body, "message"), "the API version in the data") {
			out = append(out, Finding{Signature: "warning about another version", Detail: w})
			continue
		}
		out = append(out, Finding{Signature: "warning missing: " + warningShape(w), Detail: fmt.Sprintf("kube-apiserver %s, Keelson %q", w, extra)})
	}
	for _, w := range extra {
		out = append(out, Finding{Signature: "warning extra: " + warningShape(w), Detail: "only Keelson: " + w})
	}
	if len(out) == 0 && !slices.Equal(want.Warnings, got.Warnings) {
		out = append(out, Finding{Signature: "warning order", Detail: fmt.Sprintf("kube-apiserver %q, Keelson %q", want.Warnings, got.Warnings)})
	}
	if w, g := causesOf(want), causesOf(got); len(w) > 0 && len(g) > 0 && !slices.Equal(w, g) {
		if cutPaths(w, g) {
			out = append(out, Finding{Signature: "long path", Detail: "the path of a cause has more than 256 bytes"})
		}
		out = append(out, causeFindings(w, g)...)
		rest := []Edit{{Path: "message", Remove: true}, {Path: "details.causes", Remove: true}} // the message lists the causes
		want.Body, got.Body = Apply(want.Body, rest...), Apply(got.Body, rest...)
	}
	if want.Succeeded() && stringAt(want.Body, "kind") != stringAt(got.Body, "kind") {
		return append(out, Finding{Signature: "kind " + stringAt(got.Body, "kind") + ", not " + stringAt(want.Body, "kind"), Detail: text(got.Body)})
	}
	if uid := []any{"metadata", "uid"}; want.Succeeded() && At(want.Body, uid) == nil && At(got.Body, uid) != nil {
		return append(out, Finding{Signature: "object without a UID", Detail: "kube-apiserver " + text(want.Body)})
	}
	var places []difference
	compare("", "", envelope(want), envelope(got), &places)
	owners, places := ownerFindings(envelope(want), envelope(got), places)
	out = append(out, owners...)
	for _, d := range places {
		signature := "value of " + tail(d.at, 3)
		switch w, _ := d.want.(string); {
		case d.at == ".body.message":
			signature = fmt.Sprintf("message of %d: %s", want.Status, shape(w))
			if len(causesOf(want)) > 0 {
				signature = fmt.Sprintf("message of %d with the same causes: %s", want.Status, stringAt(At(want.Body, []any{"details"}), "kind"))
			}
		case d.want == nil:
			signature = "extra " + tail(d.at, 3)
		case d.got == nil:
			signature = "missing " + tail(d.at, 3)
		case d.at == ".unchanged":
			signature = fmt.Sprintf("resourceVersion unchanged is %v, not %v", d.got, d.want)
		}
		if strings.Contains(d.at, ".cells") || strings.Contains(d.at, ".columnDefinitions") {
			signature += " in the table of " + columnNames(want)
		}
		if d.at == ".body.events" {
			signature += fmt.Sprintf(": %s, not %s", eventTypes(d.got), eventTypes(d.want))
		}
		detail := fmt.Sprintf("%s: kube-apiserver %s, Keelson %s", d.at, text(d.want), text(d.got))
		if d.at == ".unchanged" {
			detail += " for " + text(got.Body)
		}
		reason := ""
		if i := meant(d, want, got); i >= 0 {
			reason = differences[i].reason
		}
		if (d.at == ".unchanged" || strings.HasSuffix(signature, "managedFields.time")) && reordered(want.Body, got.Body) {
			reason = otherSecond
		}
		out = append(out, Finding{Signature: signature, Detail: detail, Reason: reason, field: strings.TrimPrefix(d.at, ".body.")})
	}
	return out
}

// aloneBlamesPatch reports whether the only one of causes is the patch itself, while the first cause in other is not.
func aloneBlamesPatch(causes []cause, other Answer) bool {
	return len(causes) == 1 && causes[0].field == "patch" && len(causesOf(other)) > 0 && causesOf(other)[0].field != "patch"
}

func envelope(a Answer) map[string]any {
	headers := map[string]any{}
	for k, v := range a.Headers {
		headers[k] = v
	}
	return map[string]any{"type": a.Type, "headers": headers, "body": a.Body, "unchanged": a.Unchanged}
}

func columnNames(table Answer) string {
	columns, _ := At(table.Body, []any{"columnDefinitions"}).([]any)
	var names []string
	for _, c := range columns[:min(3, len(columns))] {
		names = append(names, stringAt(c, "name"))
	}
	return strings.Join(names, ", ")
}

// eventTypes lists the types of watch events, and the kind of their objects.
func eventTypes(events any) string {
	list, _ := events.([]any)
	var types []string
	for _, e := range list {
		types = append(types, stringAt(e, "type")+" "+stringAt(At(e, []any{"object"}), "kind"))
	}
	return strings.Join(types, " + ")
}

// cutPaths shortens the paths in want to those that Keelson has cut, and reports whether there were any.
func cutPaths(want, got []cause) (cut bool) {
	for _, g := range got {
		start, ok := strings.CutSuffix(g.field, "...")
		for i := range want {
			if ok && want[i].field != g.field && strings.HasPrefix(want[i].field, start) {
				want[i].field, cut = g.field, true
			}
		}
	}
	return cut
}

func causeFindings(want, got []cause) []Finding {
	missing, extra := without(want, got), without(got, want)
	if len(missing)+len(extra) == 0 {
		return []Finding{{Signature: "cause order", Detail: fmt.Sprintf("kube-apiserver %q, Keelson %q", want, got)}}
	}
	var out []Finding
	for _, w := range missing {
		i := slices.IndexFunc(extra, func(g cause) bool { return g.field == w.field && g.reason == w.reason })
		if i < 0 {
			out = append(out, w.finding("missing", fmt.Sprintf("kube-apiserver %s, Keelson %q", w, extra)))
			continue
		}
		out = append(out, w.finding("text", fmt.Sprintf("kube-apiserver %s, Keelson %s", w, extra[i])))
		extra = slices.Delete(extra, i, i+1)
	}
	for _, g := range extra {
		out = append(out, g.finding("extra", fmt.Sprintf("Keelson %s, kube-apiserver %q", g, missing)))
	}
	return out
}

// without returns the elements of a that are not in b, each once.
func without[T comparable](a, b []T) (out []T) {
	for _, x := range a {
		if !slices.Contains(b, x) && !slices.Contains(out, x) {
			out = append(out, x)
		}
	}
	return out
}

var (
	subscripts = regexp.MustCompile(`\[[^\]]*\]+|\{[^}]*\}`)
	badValues  = regexp.MustCompile(`^((?:Invalid|Unsupported|Duplicate) value|Not found): (?:"(?:[^"\\]|\\.)*"|\{.*\}|\[.*?\]|[^:]*)(:|$)`)
	literals   = regexp.MustCompile(`\{.*\}|"(?:[^"\\]|\\.)*"|\[[^\]]*\]|\S*\$\{i[dp]\}\S*|-?\d+|^[a-z0-9.]+ "[^"]*"|\b[A-Z]\w+(\.[a-z0-9.]+)? (in version|"[^"]*")`)
	fieldPaths = regexp.MustCompile(`(?:[\w\[\]]+\.)+(\w+)`)
)

// tail returns the last n fields of a path, without subscripts.
func tail(path string, n int) string {
	parts := strings.Split(strings.TrimPrefix(subscripts.ReplaceAllString(path, ""), "."), ".")
	return strings.Join(parts[max(0, len(parts)-n):], ".")
}

// shape returns the start of a message, without its values and with only the last field of each path.
func shape(message string) string {
	message, _, _ = strings.Cut(message, "\n")
	message = literals.ReplaceAllString(badValues.ReplaceAllString(message, "$1$2"), "_")
	message = fieldPaths.ReplaceAllString(message, "$1")
	return strings.ToValidUTF8(message[:min(len(message), 80)], "")
}

func warningShape(header string) string {
	return shape(strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(header, `299 - "`), `"`), `\"`, `"`))
}
