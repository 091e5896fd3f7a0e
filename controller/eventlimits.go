package controller

import (
	"slices"
	"time"
)

// The values are those of client-go's tools/record.
const (
	eventBurst      = 25
	eventInterval   = 5 * time.Minute
	similarMessages = 10
	similarWindow   = 10 * time.Minute
	combinedPrefix  = "(combined from similar events): "
)

// eventLimits limits the events about each object. It keeps two generations of objects, and forgets the older one when the
// newer one is full. The zero value is ready to use.
type eventLimits struct {
	newer, older map[eventID]*eventHistory // without reason and message
}

// eventHistory is the recent past of one object's events of one type.
type eventHistory struct {
	refilled time.Time // when the whole burst is available again
	reasons  []similarEvents
}

type similarEvents struct {
	reason   string
	messages []string // fewer than similarMessages
	last     time.Time
}

// admit reports whether an event may be written, and marks it if it is to be combined with similar ones.
func (l *eventLimits) admit(o *occurrence) bool {
	h := l.historyOf(o.id())
	if h.similar(o) {
		o.combined, o.message = true, shorten(combinedPrefix+o.message)
	}
	if h.refilled.Before(o.at) {
		h.refilled = o.at
	}
	if h.refilled.Sub(o.at) > (eventBurst-1)*eventInterval {
		return false
	}
	h.refilled = h.refilled.Add(eventInterval)
	return true
}

func (l *eventLimits) historyOf(id eventID) *eventHistory {
	id.reason, id.message = "", ""
	if h := l.newer[id]; h != nil {
		return h
	}
	h := l.older[id]
	if h == nil {
		h = &eventHistory{}
	}
	if l.newer == nil || len(l.newer) == maxKnownEvents/2 {
		l.older, l.newer = l.newer, map[eventID]*eventHistory{}
	}
	l.newer[id] = h
	return h
}

// similar notes an event, and reports whether its reason has had too many different messages.
func (h *eventHistory) similar(o *occurrence) bool {
	h.reasons = slices.DeleteFunc(h.reasons, func(s similarEvents) bool { return o.at.Sub(s.last) > similarWindow })
	i := slices.IndexFunc(h.reasons, func(s similarEvents) bool { return s.reason == o.reason })
	if i < 0 {
		if len(h.reasons) == eventBurst {
			h.reasons = slices.Delete(h.reasons, 0, 1)
		}
		i = len(h.reasons)
		h.reasons = append(h.reasons, similarEvents{reason: o.reason})
	}
	s := &h.reasons[i]
	s.last = o.at
	if slices.Contains(s.messages, o.message) {
		return false
	}
	if len(s.messages) == similarMessages-1 {
		return true
	}
	s.messages = append(s.messages, o.message)
	return false
}
