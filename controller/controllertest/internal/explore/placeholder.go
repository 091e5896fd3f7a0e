package explore

import (
	"slices"
	"strings"
)

// A placeholder is a condition that only says that work has begun, such as Ready=False with the reason Pending. It rejects nothing. Its
// reason can be any word, so it is recognized by when it is written.

// isPlaceholder reports whether a complaint of this stage only says that work has begun. The others are stages with working inputs.
func (s stage) isPlaceholder(key, message string, others []stage) bool {
	var usual []string
	for _, other := range others {
		usual = append(usual, other.complaintsSetBy(other.unprovokedWrites(), key)...)
	}

	// Messages of progress have names and counts, so they may differ, but a reason that reports trouble can stand for any error.
	switch namesTrouble := troubleWords.MatchString(key + message); {
	case len(usual) == 0 && namesTrouble: // only this input causes it, so it is a report, whenever it was written
		return false
	case len(usual) > 0 && (!namesTrouble || slices.Contains(usual, message)):
		return true
	}
	return s.predatesError(key)
}

// predatesError reports whether a complaint was already there when the API server first rejected the write on which a reconcile keeps
// failing, and has not changed since.
func (s stage) predatesError(key string) bool {
	step := s.run.steps[s.step]
	lasting := slices.IndexFunc(step.rejections, func(w rejection) bool {
		for _, err := range s.rest().failing {
			if strings.Contains(err.Error(), w.err.Error()) { // controllers often wrap only the text
				return true
			}
		}
		return false
	})
	if lasting < 0 {
		return false
	}

	// The text of an error can differ between attempts, for example in the order of its causes.
	first := slices.IndexFunc(step.rejections, func(w rejection) bool {
		return w.name == step.rejections[lasting].name && w.isInvalid() == step.rejections[lasting].isInvalid()
	})
	return len(s.complaintsSetBy(step.writes[step.rejections[first].writes:], key)) == 0
}

// unprovokedWrites returns the writes of the step, without those with which the process responds to the rejection of another object.
func (s stage) unprovokedWrites() []*write {
	step := s.run.steps[s.step]
	responses := map[*write]bool{}
	for _, rejected := range step.rejections {
		later := step.writes[rejected.writes:]
		i := slices.IndexFunc(later, func(w *write) bool { return w.actor == byProcess })
		if i >= 0 && later[i].id != rejected.id {
			responses[later[i]] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(step.writes), func(w *write) bool { return responses[w] })
}

// complaintsSetBy returns the messages with which writes add a complaint to the status of a sample, or change it.
func (s stage) complaintsSetBy(writes []*write, key string) []string {
	var messages []string
	for _, w := range writes {
		if !w.isUpdate() || w.kind == nil || s.run.creator(w.uid) != byTest {
			continue
		}
		before, had := s.run.statusOf(w.kind, w.old).complaints(true)[key]
		after, has := s.run.statusOf(w.kind, w.new).complaints(true)[key]
		if has && (!had || before != after) {
			messages = append(messages, after)
		}
	}
	return messages
}
