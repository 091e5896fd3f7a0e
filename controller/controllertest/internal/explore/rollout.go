package explore

import (
	"regexp"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// templateOf returns the pod template of a workload that replaces its pods when that changes, or nil.
func templateOf(obj kind.Instance) *corev1.PodTemplateSpec {
	switch o := obj.(type) {
	case *appsv1.Deployment:
		return &o.Spec.Template
	case *appsv1.StatefulSet:
		return &o.Spec.Template
	case *appsv1.DaemonSet:
		return &o.Spec.Template
	}
	return nil
}

func sameTemplate(a, b kind.Instance) bool {
	return equality.Semantic.DeepEqual(templateOf(a), templateOf(b))
}

// rollouts returns the writes with which the process has changed a pod template.
func rollouts(writes []*write) []*write {
	return slices.DeleteFunc(slices.Clone(writes), func(w *write) bool {
		return w.actor != byProcess || templateOf(w.old) == nil || w.new == nil || sameTemplate(w.old, w.new)
	})
}

// templateChanges returns the paths that a rollout has changed, including timestamps but not the order of lists.
func (r *Run) templateChanges(w *write) []string {
	paths := r.changedFields(w)
	for _, key := range differing(templateOf(w.old).Annotations, templateOf(w.new).Annotations) {
		paths = append(paths, "spec.template.metadata.annotations."+key)
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool { return !within(path, "spec.template") })
}

// describeRollout describes the changes of a rollout.
func (r *Run) describeRollout(w *write) string {
	if paths := r.templateChanges(w); len(paths) > 0 {
		return shorten(strings.Join(paths, ", "), 200)
	}
	return "the order of a list or a timestamp"
}

// needlessRollouts finds rollouts of a finished run that only reorder the template that their step has written, or that their step undoes.
func (r *Run) needlessRollouts() []problem {
	var out []problem
	for i, s := range r.steps {
		all := rollouts(s.writes)
		for j, w := range all {
			earlier := slices.DeleteFunc(slices.Clone(all[:j]), func(e *write) bool { return e.uid != w.uid })
			written := len(earlier) > 0 || (r.births[w.uid] != nil && r.births[w.uid].step == i)
			switch {
			case r.script == nil && (len(s.actions) > 1 || !written): // the step itself may ask for it
			case unorderedTemplate(w.old) == unorderedTemplate(w.new):
				const text = "in step %d, its pod template changes only in the order of a list: is that built from a Go map?"
				out = append(out, found(checkRollout, r.nameOf(w.id), text, i))
			case slices.ContainsFunc(earlier, func(e *write) bool { return sameTemplate(e.old, w.new) }):
				const text = "in step %d, %s is changed and changed back"
				out = append(out, found(checkRollout, r.nameOf(w.id), text, i, r.describeRollout(w)))
			}
		}
	}
	return out
}

func unorderedTemplate(obj kind.Instance) string {
	return encode(unordered(decode([]byte(encode(templateOf(obj))))))
}

// unordered sorts all lists of a JSON tree in place, and returns it.
func unordered(tree any) any {
	switch v := tree.(type) {
	case map[string]any:
		for _, item := range v {
			unordered(item)
		}
	case []any:
		for _, item := range v {
			unordered(item)
		}
		slices.SortFunc(v, func(a, b any) int { return strings.Compare(encode(a), encode(b)) })
	}
	return tree
}

// extraRollouts finds the rollouts of step i that no run without faults has. The caller holds mu.
func (r *Run) extraRollouts(i int) []problem {
	var out []problem
	if r.hasFired(upgrade) {
		for _, w := range rollouts(r.steps[i].writesAtRest()) {
			if r.fired[0].step == i {
				out = append(out, found(checkRollout, r.nameOf(w.id), "the new version changes %s", r.describeRollout(w)))
			}
		}
		return out
	}
	// The annotation of a conflict may be copied to the pods, and a controller may see the writes of one step one at a time.
	if r.hasFired(conflict, stale) || (r.hasFired(lag, missed, late) && len(r.steps[i].actions) > 1) {
		return nil
	}
	if i > 0 && r.steps[i-1].rest == nil { // a rollout may stand in for a deletion and a creation that the controller has not seen
		return nil
	}
	for _, w := range rollouts(r.steps[i].writes) {
		name := r.nameOf(w.id)
		count := func(run *Run) int {
			return len(slices.DeleteFunc(rollouts(run.steps[i].writes), func(w *write) bool { return run.nameOf(w.id) != name }))
		}
		if got, want := count(r), r.ref.most(i, count); got > want {
			const text = "its pod template was changed %s, in %s; without faults %s"
			out = append(out, found(checkRollout, name, text, times(got), r.describeRollout(w), times(want)))
		}
	}
	return out
}

// rolloutsForLabel finds the rollouts that another client has caused by labeling a Secret or ConfigMap after step i. The caller holds mu.
func (r *Run) rolloutsForLabel(i int) []problem {
	f := r.fired[0]
	if kind := kindIn(f.target); f.step != i || (kind != "Secret" && kind != "ConfigMap") {
		return nil
	}
	var out []problem
	for _, w := range rollouts(r.steps[i].writesAtRest()) {
		if templateOf(w.new).Labels[touchedKey] == "" {
			out = append(out, found(checkRollout, r.nameOf(w.id), "%s changes, although the data is the same", r.describeRollout(w)))
		}
	}
	return out
}

var (
	restartWords = regexp.MustCompile(`\b(restart|rollout|redeploy|trigger|nonce|version|pod (annotation|label))|revision$|metadata\.`)
	digestSyntax = regexp.MustCompile(`^(sha256[:-])?([0-9a-f]{6,}|[0-9bcdfghjklmnpqrstvwxz]{6,}|[\w+/=-]{22,}|\d+|` + anyTime + `)$`)
)

// digestRollouts finds the rollouts of step i that change only a hash or a counter in the pods' metadata, after an edit of a field whose
// effect pods cannot see, such as the number of replicas.
func (r *Run) digestRollouts(i int, path string) []problem {
	invisible := []string{"Deployment", "StatefulSet", "DaemonSet", "Service", "Ingress", "PodDisruptionBudget", "HorizontalPodAutoscaler"}
	hasEffect := false
	for _, w := range r.steps[i].writes {
		switch {
		case w.actor != byProcess || r.creator(w.uid) == byTest:
		case !slices.Contains(invisible, w.id.kind):
			return nil
		case w.old == nil || w.new == nil:
			hasEffect = true
		default:
			hasEffect = hasEffect || slices.ContainsFunc(r.changedFields(w), func(p string) bool { return isSpec(p) && !isMetadata(p) })
		}
	}
	if !hasEffect || restartWords.MatchString(words(path)) {
		return nil
	}
	var out []problem
	for _, w := range rollouts(r.steps[i].writes) {
		paths, values := r.templateChanges(w), r.plainFields(&object{id: w.id, apiKind: w.kind, api: w.new})
		if len(paths) > 0 && !slices.ContainsFunc(paths, func(p string) bool {
			return !isMetadata(p) || !digestSyntax.MatchString(values[p]) || strings.HasSuffix(strings.ToLower(p), "port")
		}) {
			const text = "its pod template changes only in %s, and no ConfigMap or Secret has changed"
			out = append(out, found(checkRollout, r.nameOf(w.id), text, r.describeRollout(w)))
		}
	}
	return out
}

// isMetadata reports whether a field is a label or an annotation.
func isMetadata(path string) bool {
	return strings.Contains(path, "metadata.annotations.") || strings.Contains(path, "metadata.labels.")
}
