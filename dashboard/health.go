package dashboard

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// tone is the severity of a state, from unknown to worst.
type tone int

const (
	neutral tone = iota
	good
	warning
	bad
)

// String returns the tone's CSS class.
func (t tone) String() string { return [...]string{"neutral", "good", "warning", "bad"}[t] }

// health summarizes an object of any kind.
type health struct {
	Tone    tone
	State   string // a word or two
	Message string // of the condition that decided, if one did
}

func (h health) unhealthy() bool { return h.Tone >= warning }

// worse returns the worse of two assessments. If they are equal it keeps the first, with the second's message if the first has none.
func (h health) worse(other health) health {
	if other.Tone > h.Tone {
		return other
	}
	if other.Tone == h.Tone && h.Message == "" {
		h.Message = other.Message
	}
	return h
}

type condition struct {
	Type, Status, Reason, Message, LastTransitionTime string
	ObservedGeneration                                int64
}

// Tone rates the condition types that have a meaning by Kubernetes' conventions. Others are neutral.
func (c condition) Tone() tone {
	endsIn := func(suffixes ...string) bool {
		return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(c.Type, suffix) })
	}
	negative := endsIn("Pressure", "Failed", "Failure", "Error", "Degraded", "Stalled", "Unavailable", "NotReady", "Unhealthy")
	positive := !negative && (endsIn("Ready", "Available", "Healthy", "Synced", "Reconciled") ||
		slices.Contains([]string{"Established", "PodScheduled", "Accepted", "Programmed", "ResolvedRefs"}, c.Type))
	_, isUnderWay := unitset.UnderWay(c.Reason)
	switch {
	case c.Reason == "PodCompleted":
		return neutral
	case c.Type == agentapi.Ready && c.Status == "False" && isUnderWay: // see rollout.health
		return neutral
	case c.Type == agentapi.Ready && c.Reason == agentapi.WaitingForAgents:
		return warning
	case positive && c.Status == "True":
		return good
	case positive && c.Status == "Unknown", c.Type == "PodScheduled":
		return warning
	case positive, negative && c.Status == "True", c.Reason == "ProgressDeadlineExceeded":
		return bad
	case !negative && c.Status == "False" && isFailureReason(c.Reason):
		return bad
	}
	return neutral
}

func isFailureReason(reason string) bool {
	return !strings.HasPrefix(reason, "No") && wordTone(reason) == bad // NoErrors is not a failure
}

// wordTone rates a word in a status column.
func wordTone(word string) tone {
	word, _, _ = strings.Cut(word, ",") // Ready,SchedulingDisabled
	word = strings.ToLower(word)
	switch word {
	case "running", "ready", "active", "bound", "available", "healthy", "complete", "completed", "succeeded", "true":
		return good
	case "false":
		return bad
	case "pending", "terminating", "unknown", "warning", "containercreating", "podinitializing", "schedulinggated":
		return warning
	}
	for _, part := range []string{
		"err", "fail", "backoff", "crash", "notready", "unhealthy", "degraded", "evicted", "oomkilled", "lost", "invalid", "exceeded",
		"outof", "exitcode", "signal:", "cannotrun", "statusunknown",
	} {
		// "err" is also inside harmless words, such as Transferring.
		if strings.Contains(word, part) && (part != "err" || isErrorWord(word)) {
			return bad
		}
	}
	if strings.HasPrefix(word, "init:") {
		return warning
	}
	return neutral
}

func isErrorWord(word string) bool {
	return strings.HasPrefix(strings.TrimPrefix(word, "init:"), "err") || strings.Contains(word, "error")
}

// assess returns the worst health that an object's cells and conditions report.
func assess(cell func(column string) string, conditions []condition) health {
	state := cmp.Or(cell("Status"), cell("State"), cell("Phase"))
	h := health{Tone: wordTone(state), State: state}
	if state == "Completed" || state == "Succeeded" { // it is not ready, as expected
		return h
	}
	worsen := func(to health) { h = h.worse(to) }
	ready := cell("Ready")
	have, want, isRatio := strings.Cut(ready, "/")
	if !isRatio {
		want = cell("Desired")
	}
	n, err1 := strconv.Atoi(have)
	wanted, err2 := strconv.Atoi(want)
	switch flag := cmp.Or(cell("Healthy"), ready); {
	case err1 == nil && err2 == nil && n < wanted:
		worsen(health{Tone: warning, State: have + "/" + want + " ready"})
	case err1 == nil && err2 == nil, strings.EqualFold(flag, "true"):
		worsen(health{Tone: good, State: cmp.Or(state, "Ready")})
	case strings.EqualFold(flag, "false"):
		worsen(health{Tone: bad, State: "NotReady", Message: cell("Problem")})
	}
	for _, c := range conditions {
		if t := c.Tone(); t == good {
			worsen(health{Tone: good, State: cmp.Or(state, c.Type)})
		} else if t != neutral {
			worsen(health{Tone: t, State: cmp.Or(c.Reason, c.Type+"="+c.Status), Message: c.Message})
		}
	}
	return h
}
