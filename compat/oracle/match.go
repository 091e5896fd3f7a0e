package oracle

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// match selects findings about the last step of a sequence. Its strings are regular expressions, and an empty one matches everything.
type match struct {
	method    string // the whole method
	resource  string // the whole of "pods" or "pods/status"; a resource includes its subresources
	url       string // a part of the path and query
	signature string // the start of Finding.Signature; required
	field     string // the whole path of the field that differs, without subscripts, such as spec.ports.nodePort
	detail    string // a part of Finding.Detail
	answer    string // a part of kube-apiserver's response

	// sent is the trigger of the difference: a part of a line such as `spec.ports[0].name="a"`, of which there is one for each value
	// that the last step sent or "removed". With earlier, any step on the same object counts; via limits those to one subresource.
	sent, via string
	earlier   bool
	tie       tie
}

// tie is how the field that differs must be related to what was sent. Paths are related if one is a prefix of the other.
type tie int

const (
	anyField     tie = iota
	sentField        // it is related to the trigger
	writtenField     // it is related to a value that the last step sent
)

// intendedReason returns why a finding about the last of the steps is intended, or "".
func intendedReason(steps Sequence, want Answer, f Finding) string {
	for _, i := range intendedFindings {
		if slices.ContainsFunc(i.matches, func(m match) bool { return m.covers(steps, want, f) }) {
			return i.reason
		}
	}
	return ""
}

func (m match) covers(steps Sequence, want Answer, f Finding) bool {
	last := steps[len(steps)-1]
	to := targetOf(last)
	return contains("^(?:"+m.signature+")", f.Signature) && whole(m.method, last.Method) &&
		(whole(m.resource, to.resource) || whole(m.resource, to.resource+"/"+to.subresource)) &&
		contains(m.url, last.Path) && whole(m.field, names(f.field)) && contains(m.detail, f.Detail) &&
		contains(m.answer, text(want.Body)) && (m.sent == "" || m.triggered(steps, want, f))
}

func (m match) triggered(steps Sequence, want Answer, f Finding) bool {
	last := steps[len(steps)-1]
	written := sentBy(last, want.Body)
	if m.tie == writtenField && !slices.ContainsFunc(written, func(e Edit) bool { return related(e.Path, f.field) }) {
		return false
	}
	var values []Edit
	for i, step := range steps {
		switch to := targetOf(step); {
		case !whole(m.via, to.subresource):
		case i == len(steps)-1:
			values = append(values, written...)
		case m.earlier && targetOf(last).includes(to) && !strings.Contains(step.Path, "dryRun=All"):
			values = append(values, sentBy(step, nil)...)
		}
	}
	return slices.ContainsFunc(values, func(e Edit) bool {
		value := text(e.Value)
		switch {
		case e.Remove:
			value = "removed"
		case e.Value == nil:
			value = "null"
		}
		return contains(m.sent, e.Path+"="+value) && (m.tie != sentField || related(e.Path, f.field))
	})
}

func contains(pattern, s string) bool { return regexp.MustCompile("(?s)" + pattern).MatchString(s) }

func whole(pattern, s string) bool { return pattern == "" || contains("^(?:"+pattern+")$", s) }

// names returns a path without subscripts and quotes.
func names(path string) string {
	return strings.TrimPrefix(strings.ReplaceAll(subscripts.ReplaceAllString(path, ""), `"`, ""), ".")
}

// related reports whether one path is a prefix of the other. The empty path stands for the whole object.
func related(a, b string) bool {
	a, b = names(a), names(b)
	return a == "" || b == "" || strings.HasPrefix(a+".", b+".") || strings.HasPrefix(b+".", a+".")
}

// target is the object or the collection that a step is about.
type target struct {
	namespace, resource, name, subresource string
	collection                             bool
}

var resourcePath = regexp.MustCompile(`^/(?:api|apis/[^/]+)/[^/]+/(?:namespaces/([^/]+)/)?([^/]+)(?:/([^/]+))?(?:/([^/]+))?`)

func targetOf(step Step) target {
	path, _, _ := strings.Cut(step.Path, "?")
	m := resourcePath.FindStringSubmatch(path)
	switch {
	case m == nil:
		return target{}
	case m[1] != "" && (m[2] == "status" || m[2] == "finalize"):
		return target{resource: "namespaces", name: m[1], subresource: m[2]}
	case m[3] == "" && step.Method == http.MethodPost:
		return target{namespace: m[1], resource: m[2], name: stringAt(At(bodyOf(step), []any{"metadata"}), "name")}
	}
	return target{namespace: m[1], resource: m[2], name: m[3], subresource: m[4], collection: m[3] == ""}
}

// includes reports whether other is the same object, or an object of this collection.
func (t target) includes(other target) bool {
	if t.collection {
		return t.resource == other.resource && cmp.Or(t.namespace, other.namespace) == other.namespace
	}
	return t.resource == other.resource && t.namespace == other.namespace && t.name == other.name && t.name != ""
}

func bodyOf(step Step) any {
	body := Apply(step.Body, step.Edits...)
	var decoded any
	if raw, ok := body.(string); ok && yaml.Unmarshal([]byte(raw), &decoded) == nil {
		return decoded
	}
	return body
}

// sentBy returns the scalars and the empty lists and maps that a step sends of its own, and its removals. A removal counts as an empty
// list if the answer lacks what it was removed from.
func sentBy(step Step, answer any) (out []Edit) {
	if step.Type == string(types.JSONPatchType) {
		operations, _ := bodyOf(step).([]any)
		for _, op := range operations {
			out = append(out, leaves(pointerPath(stringAt(op, "path")), At(op, []any{"value"}))...)
		}
		return out
	}
	if step.From == "" || len(step.Edits) == 0 {
		out = leaves(nil, bodyOf(step))
	}
	for _, e := range step.Edits {
		path := SplitPath(e.Path)
		switch {
		case !e.Remove:
			out = append(out, leaves(path, e.Value)...)
		case answer != nil && len(path) > 1 && At(answer, path[:len(path)-1]) == nil:
			out = append(out, Edit{Path: e.Path, Value: []any{}})
		default:
			out = append(out, e)
		}
	}
	return out
}

// pointerPath converts a JSON pointer to the form of SplitPath.
func pointerPath(pointer string) (path []any) {
	for _, name := range strings.Split(pointer, "/")[1:] {
		if whole(`\d+|-`, name) {
			path = append(path, 0) // No trigger depends on the index.
		} else {
			path = append(path, strings.NewReplacer("~1", "/", "~0", "~").Replace(name))
		}
	}
	return path
}

func leaves(path []any, v any) (out []Edit) {
	switch v := v.(type) {
	case map[string]any:
		for key, child := range v {
			out = append(out, leaves(append(slices.Clip(path), key), child)...)
		}
	case []any:
		for i, child := range v {
			out = append(out, leaves(append(slices.Clip(path), i), child)...)
		}
	}
	if len(out) == 0 && len(path) > 0 {
		return []Edit{{Path: JoinPath(path), Value: v}}
	}
	return out
}

// lenient reports whether Keelson accepted a request that kube-apiserver rejected. That is never intended: a test would pass falsely.
func lenient(want, got Answer) bool { return got.Succeeded() && !want.Succeeded() }
