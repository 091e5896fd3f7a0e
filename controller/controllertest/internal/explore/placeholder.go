package explore

import (
	"slices"
	"strings"
)

// A placeholder is a condition that only says that work has begun, such as Ready=False with the reason Pending. It rejects nothing. Its
// reason can be any word, so it is recognized by when it is written.

// predatesError reports whether a complaint was already there when the API server first rejected the write on which a reconcile keeps
// failing, and has not changed since.
func (s stage) predatesError(key string) bool {
	step := s.run.steps[s.step]
	first := slices.IndexFunc(step.rejections, func(w rejection) bool {
		for _, err := range s.rest().failing {
			if strings.Contains(err.Error(), w.err.Error()) { // controllers often wrap only the text
				return true
			}
		}
		return false
	})
	return first >= 0 && len(s.complaintsSetBy(step.writes[step.rejections[first].writes:], key)) == 0
}

// passesThrough reports whether the step sets a complaint on its way to its result. Messages of progress have names and counts, so they
// may differ, but a reason that reports trouble can stand for any error.
func (s stage) passesThrough(key, message string) bool {
	messages := s.complaintsSetBy(s.run.steps[s.step].writes, key)
	return slices.Contains(messages, message) || (len(messages) > 0 && !troubleWords.MatchString(key+message))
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
