package scheduler

import (
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// wording returns a rewriter that expresses kube-scheduler's phrases, which the scheduler and its plugins use, in terms of the workload's
// kinds. It replaces whole phrases, so that names and label keys such as node-1 stay as they are.
func (w *Workload) wording() *strings.Replacer {
	var pairs []string
	replace := func(word string, k *kind.Kind, phrases ...string) {
		singular, plural := strings.ToLower(k.Name), k.Plural
		for _, p := range phrases {
			pairs = append(pairs, p, strings.NewReplacer(word+"s", plural, word, singular).Replace(p))
		}
	}
	if !w.isPods() || !w.Targets.Is(kind.Node.Kind()) {
		pairs = append(pairs, "Pod's node affinity", strings.ToLower(w.Units.Name)+"'s "+strings.ToLower(w.Targets.Name)+" affinity")
	}
	if !w.Targets.Is(kind.Node.Kind()) {
		replace("node", w.Targets, "node(s)", " nodes are available", "room on node ", "made on node ", "reserved on node ",
			"no node has", "requested node name", "nominated node")
	}
	if !w.isPods() {
		replace("pod", w.Units, "schedule pods", "incoming pod", "Too many pods", "requested pod ports", "pod affinity rules",
			"pod anti-affinity rules", "existing pods ", "pod topology spread", "terminating pod")
	}
	return strings.NewReplacer(pairs...)
}

// reword applies the workload's wording to all text of an explanation.
func (k *unitKind) reword(e *Explanation) *Explanation {
	e.Message = k.words.Replace(e.Message)
	for i := range e.Targets {
		t := &e.Targets[i]
		t.NoRoom = k.words.Replace(t.NoRoom)
		for j := range t.Reasons {
			t.Reasons[j].Reason = k.words.Replace(t.Reasons[j].Reason)
		}
	}
	return e
}
