package problems

import (
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/shortlist"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

// Each cause is allowed a burst of announcements, and then one per interval. The end of an announced problem is always announced. The
// others are summarized once per interval.
const (
	announceBurst    = 20
	announceInterval = time.Minute
	maxSummarized    = 100 // names in the log
)

// announcer logs the beginnings and ends of problems, and records them as events.
type announcer struct {
	log    *zap.Logger
	style  wording.Style // of the remedies in the log
	event  func(obj kind.Instance, eventType, reason, message string, args ...any)
	target func(adminapi.ProblemObject) kind.Instance

	budgets map[string]*budget // by cause
	paid    map[key]bool       // the problems whose end is to be announced
}

type budget struct {
	fullAt time.Time // when the burst is restored

	// The changes that were not announced, and since when.
	since        time.Time
	began, ended tally
}

type tally struct {
	count int
	names []string // the first of them
}

func (t *tally) add(name string) {
	if t.count++; len(t.names) < maxSummarized {
		t.names = append(t.names, name)
	}
}

func (b *budget) take(now time.Time) bool {
	if b.fullAt.Before(now) {
		b.fullAt = now
	}
	if b.fullAt.Sub(now) > (announceBurst-1)*announceInterval {
		return false
	}
	b.fullAt = b.fullAt.Add(announceInterval)
	return true
}

// announce announces the changes of a ledger. Call it even without changes, for the summaries.
func (a *announcer) announce(changes []entry, now time.Time) {
	for _, e := range changes {
		b := a.budgets[e.Cause]
		if b == nil {
			b = &budget{}
			a.budgets[e.Cause] = b
		}
		switch hasEnded := !e.Ended.IsZero(); {
		case hasEnded && (a.paid[e.key()] || b.take(now)):
			delete(a.paid, e.key())
			a.announceEnd(&e)
		case hasEnded:
			b.ended.add(e.name())
		case b.take(now):
			a.paid[e.key()] = true
			a.announceBeginning(&e)
		default:
			b.began.add(e.name())
		}
	}
	for name, b := range a.budgets {
		if b.began.count+b.ended.count > 0 && now.Sub(b.since) >= announceInterval {
			a.summarize(name, b)
			b.since, b.began, b.ended = now, tally{}, tally{}
		}
	}
}

func (e *entry) name() string {
	if e.Object == cluster {
		return e.Message
	}
	return e.Object.String()
}

// text names a member or a gateway, which has no events of its own.
func (e *entry) text() string {
	if e.Object.Resource == MemberResource || e.Object.Resource == gatewayapi.Resource {
		return fmt.Sprintf("%s: %s", e.Object, e.Message)
	}
	return e.Message
}

func (e *entry) fields() []zap.Field {
	return []zap.Field{
		zap.String("cause", e.Cause), zap.String("severity", string(e.Severity)), zap.Stringer("object", e.Object),
		zap.String("problem", e.Message), zap.Time("since", e.Since),
	}
}

func (a *announcer) announceBeginning(e *entry) {
	a.log.Warn("a problem has begun", append(e.fields(), zap.String("remedy", a.style.Text(e.Remedy)))...)
	a.event(a.target(e.Object), corev1.EventTypeWarning, adminapi.ProblemBegan, "%s since %s: %s", e.Cause, timestamp(e.Since), e.text())
}

func (a *announcer) announceEnd(e *entry) {
	lasted := e.Ended.Sub(e.Since).Round(time.Second)
	// The end has the level of the beginning, or a log with the default level would show a problem that never ends.
	a.log.Warn("a problem has ended", append(e.fields(), zap.Stringer("lasted", lasted))...)
	a.event(a.target(e.Object), corev1.EventTypeNormal, "ProblemEnded", "%s after %s: %s", e.Cause, lasted, e.text())
}

func (a *announcer) summarize(name string, b *budget) {
	a.log.Warn("further problems have begun or ended", zap.String("cause", name),
		zap.Int("begun", b.began.count), zap.Strings("firstBegun", b.began.names),
		zap.Int("ended", b.ended.count), zap.Strings("firstEnded", b.ended.names))
	names := shortlist.Join(append(b.began.names, b.ended.names...), 5)
	a.event(a.target(cluster), corev1.EventTypeWarning, "FurtherProblems", "%s: %d have begun and %d have ended, among them %s",
		name, b.began.count, b.ended.count, names)
}
