package explore

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// status is the status of an object as a JSON tree. Its methods interpret it by the API conventions and by common usage.
type status map[string]any

// statusOf returns the status of an object, which may be nil. The caller holds mu, or the run has ended.
func (r *Run) statusOf(k *kind.Kind, obj kind.Instance) status {
	if obj == nil {
		return nil
	}
	s, _ := r.treeOf(k, obj)["status"].(map[string]any)
	return s
}

type condition struct{ typ, status, reason, message, generation, since string }

func (s status) conditions() []condition {
	items, _ := s["conditions"].([]any)
	var out []condition
	for _, item := range items {
		c, _ := item.(map[string]any)
		get := status(c).text
		out = append(out, condition{
			get("type"), get("status"), get("reason"), get("message"), get("observedGeneration"), get("lastTransitionTime"),
		})
	}
	return out
}

func (s status) text(key string) string {
	if s[key] == nil {
		return ""
	}
	return fmt.Sprint(s[key])
}

// ready returns the condition Ready, or else Available, or else a zero value.
func (s status) ready() (out condition) {
	for _, c := range s.conditions() {
		if c.typ == "Ready" || (c.typ == "Available" && out.typ == "") {
			out = c
		}
	}
	return out
}

var (
	troubleWords = regexp.MustCompile(`(?i)error|fail(ed|ure|ing)|degrad|invalid|\bstall|reject|refus|blocked|denied|forbid|` +
		`immutable|unsupported|conflict|missing|cannot|unable|ignor|too ?long|not ?(found|supported|allowed)`)
	progressWords = regexp.MustCompile(`(?i)ing$|progress|paused|suspend`)
	successWords  = regexp.MustCompile(`(?i)ready|available|reconcil|sync|progress|success|healthy|valid|accepted|updated`)
	finalWords    = regexp.MustCompile(`(?i)^(succeeded|completed?|finished)$`)
	offWords      = regexp.MustCompile(`(?i)disabled|not ?(configured|enabled|required|requested|needed)`)
	appliedWords  = regexp.MustCompile(`(?i)reconcil|sync|applied|created|provisioned|deployed|installed|succe`)
	healthFields  = regexp.MustCompile(`(?i)^status\..*(conditions\[|ready|available|replicas|phase$|state$|observedGeneration$)`)
	messageFields = regexp.MustCompile(`(?i)(message|reason|phase|state|status)$`)
)

// isHealth reports whether a field describes an object's current health, as opposed to its history.
func isHealth(path string) bool {
	return healthFields.MatchString(path) && !historyWords.MatchString(path)
}

// reportsTrouble reports whether a condition indicates a problem.
func (c condition) reportsTrouble() bool {
	switch {
	case troubleWords.MatchString(c.typ):
		return c.status == "True"
	case troubleWords.MatchString(c.reason) && !strings.HasPrefix(words(c.reason), "no "):
		return true
	}
	return c.status != "True" && !progressWords.MatchString(c.typ) && !offWords.MatchString(c.reason)
}

// complaints returns the problems that a status reports, with their messages. If lenient, true conditions of unknown meaning count too.
func (s status) complaints(lenient bool) map[string]string {
	out := map[string]string{}
	for _, c := range s.conditions() {
		mayBeTrouble := lenient && c.status == "True" && !successWords.MatchString(c.typ)
		if c.reportsTrouble() || mayBeTrouble {
			out[strings.TrimSpace(c.typ+"="+c.status+" "+c.reason)] = c.message
		}
	}
	for key, value := range s {
		text := s.text(key)
		if _, isObject := value.(map[string]any); isObject || slices.Contains([]string{"", "0", "false", "[]"}, text) {
			continue
		}
		if troubleWords.MatchString(key) || (messageFields.MatchString(key) && troubleWords.MatchString(text)) {
			out["status."+key] = text
		}
	}
	return out
}

// isTroubled reports whether a status shows that the object is not ready or has an error, as opposed to lacking some feature.
func (s status) isTroubled() bool {
	for key := range s.complaints(false) {
		if troubleWords.MatchString(key) || successWords.MatchString(key) || within(key, "status") {
			return true
		}
	}
	return false
}

// isFinal reports whether a status shows that a task has ended.
func (s status) isFinal() bool {
	return s.text("completionTime") != "" || finalWords.MatchString(s.text("phase")) || finalWords.MatchString(s.text("state")) ||
		slices.ContainsFunc(s.conditions(), func(c condition) bool { return c.status == "True" && finalWords.MatchString(c.typ) })
}

// finishedTasks returns the UIDs of the objects that have run to completion, and that a controller may therefore leave as they are.
func (r *Run) finishedTasks(s *snapshot) map[string]bool {
	out := map[string]bool{}
	for _, o := range s.objects {
		if r.creator(o.uid) != byCluster && r.statusOf(o.apiKind, o.api).isFinal() {
			out[o.uid] = true
		}
	}
	for _, pod := range r.readyPods(s) { // some controllers call a running installation complete
		for _, owner := range r.lineage(pod.uid) {
			delete(out, owner)
		}
	}
	return out
}

// readinessClaim returns the part of a status that claims that the object's pods are ready, or an empty string. A condition whose reason
// only mentions reconciling makes no such claim.
func (s status) readinessClaim() string {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		countsReplicas := key == "readyReplicas" || key == "availableReplicas"
		if text := s.text(key); countsReplicas && text != "0" && text != "" {
			return fmt.Sprintf("status.%s is %s", key, text)
		}
	}
	switch c := s.ready(); {
	case s.isTroubled():
	case c.status == "True" && !appliedWords.MatchString(c.reason):
		return fmt.Sprintf("status.conditions[%s] is True", c.typ)
	case c.typ != "":
	case s.text("ready") == "true":
		return "status.ready is true"
	case strings.EqualFold(s.text("phase"), "Ready"):
		return "status.phase is " + s.text("phase")
	}
	return ""
}
