package problems

import (
	"strconv"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// judgeReplacements finds the crash loop of a set whose units do not restart in place. Each of them fails only once, and the set is ready
// or rolling out in between, so neither shows the loop. It calls units only if the current template has failed recently.
func judgeReplacements(object adminapi.ProblemObject, set *anySet, units func() []kind.Instance, status func(any) *agent.UnitStatus,
	now time.Time,
) []finding {
	history := set.Status.History
	if len(history) == 0 || set.Spec.Completions != nil || set.Status.DesiredReplicas == 0 {
		return nil
	}
	current := history[len(history)-1]
	isRecent := func(t time.Time) bool { return now.Sub(t) <= loopInterval }
	if current.LastFailureAt == nil || !isRecent(current.LastFailureAt.Time) {
		return nil
	}

	// A set keeps its last three failed units. One that must remove them, to reuse their names, counts the failures in a row.
	var kept, inARow int
	for _, unit := range units() {
		labels, s := unit.GetLabels(), status(unit)
		if labels[agentapi.RevisionLabel] != current.Hash || labels[agentapi.ClaimLabel] != "" { // a claim has changed its spec
			continue
		}
		hasFailed := s.Phase == agent.Failed && unitstatus.Failure(s) != ""
		if hasFailed && s.EndedAt != nil && isRecent(s.EndedAt.Time) {
			kept++
		}
		if isRecent(unit.GetCreationTimestamp().Time) {
			early, _ := strconv.Atoi(unit.GetAnnotations()[agentapi.FailuresAnnotation]) // 0 without one
			crashes, _ := strconv.Atoi(unit.GetAnnotations()[agentapi.CrashesAnnotation])
			inARow = max(inARow, early, crashes)
		}
	}

	const message = "its units keep failing, and are replaced; the last failure: "
	loop := found(CrashLoop, object, message+current.LastFailure).listed("sets in a crash loop", describe(object))
	loop.Remedy = `read "logs" of the failed unit, and correct the template or what it depends on; ` +
		"the warning ends after ten minutes without a failure"
	switch {
	case inARow >= 2, kept > min(int(set.Status.DesiredReplicas), 2): // two replicas may have failed once each
		return []finding{loop}
	case kept+inARow > 0: // the earlier failures may be gone
		return []finding{loop.after(postponed)}
	}
	return nil
}
