package workloop

import (
	"fmt"
	"log"
	"strings"
	"time"

	"go.uber.org/zap"
)

const (
	watchdogPeriod = 5 * time.Second
	failingQuiet   = time.Minute // between two lines about keys that have begun to fail
)

// Silent reports whether a logger discards even errors, and so counts as no logger.
func Silent(logger *zap.Logger) bool { return !logger.Core().Enabled(zap.ErrorLevel) }

// watchdog reports each hung reconcile once, and without a logger also each lasting failure. Its timer runs only while a
// reconcile does or a report is outstanding, so an idle loop never wakes. The queue's lock guards it.
type watchdog struct {
	timer      *time.Timer // nil while it is not armed
	quietUntil instant
}

// armWatchdog needs mu.
func (l *Loop[K, C]) armWatchdog() {
	if l.watchdog.timer == nil {
		l.watchdog.timer = time.AfterFunc(watchdogPeriod, l.inspect)
	}
}

func (l *Loop[K, C]) stopWatchdog() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watchdog.timer != nil && l.watchdog.timer.Stop() {
		l.watchdog.timer = nil
	}
}

func (l *Loop[K, C]) inspect() {
	silent := Silent(l.cfg.Logger)
	var failing []Trouble[K]
	var outstanding bool
	l.mu.Lock()
	hung := l.newlyHung()
	if silent {
		failing, outstanding = l.newlyFailing()
	}
	l.watchdog.timer = nil
	if outstanding || l.running.len > 0 {
		l.armWatchdog()
	}
	l.mu.Unlock()

	for _, t := range hung {
		l.noteTrouble()
		age := time.Since(t.Running).Round(time.Second)
		l.warn("the reconcile of %s has been running for %v, and may be hung", l.cfg.Display(t.Key), age)
	}
	if len(failing) == 0 {
		return
	}
	count := ""
	if len(failing) > 1 {
		count = fmt.Sprintf(" (keys that began to fail: %d)", len(failing))
	}
	reason, _, _ := strings.Cut(failing[0].Err.Error(), "\n") // the stack of a panic has been printed
	l.warn("the reconcile of %s is failing%s: %s", l.cfg.Display(failing[0].Key), count, reason)
}

// newlyHung returns the hung keys that have not been reported, and marks them. It needs mu.
func (l *Loop[K, C]) newlyHung() []Trouble[K] {
	var hung []Trouble[K]
	now := l.now()
	for it := l.running.first; it != nil; it = it.next {
		if l.hung(it, now) && !it.hangLogged {
			it.hangLogged = true
			hung = append(hung, l.trouble(it, now))
		}
	}
	return hung
}

// newlyFailing is newlyHung for failing keys. outstanding means that it is too early to report some.
func (l *Loop[K, C]) newlyFailing() (failing []Trouble[K], outstanding bool) {
	now := l.now()
	for it := range l.failing {
		switch {
		case it.streak.logged:
		case now < l.watchdog.quietUntil || !it.streak.due(now):
			outstanding = true
		default:
			it.streak.logged = true
			failing = append(failing, l.trouble(it, now))
		}
	}
	if len(failing) > 0 {
		l.watchdog.quietUntil = now.add(failingQuiet)
	}
	return failing, outstanding
}

// warn logs a message even if the loop has no logger.
func (l *Loop[K, C]) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if Silent(l.cfg.Logger) {
		log.Printf("keelson: %s: %s", l.cfg.Name, text)
	} else {
		l.cfg.Logger.Warn(text)
	}
}
