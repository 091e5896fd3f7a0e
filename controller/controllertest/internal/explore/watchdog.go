package explore

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const (
	patrolTime = 200 * time.Millisecond
	briefLimit = 20  // patrols without progress, after which a run that waits for a socket or is overdue is abandoned
	spinLimit  = 600 // patrols without progress, after which a run is assumed to spin
)

// stall describes why a bubble has stopped making progress.
type stall struct {
	mutex   bool   // a goroutine waits for a mutex whose holder waits for virtual time
	socket  bool   // a goroutine waits for a real connection
	overdue bool   // the deadline has passed, so there is no time to tell a spinning run from a slow one
	stack   string // of the goroutine that keeps the clock from advancing
}

// supervise executes a run in a bubble and watches it in real time. Nothing outside a bubble can wake the goroutines in it,
// so those of a stalled run are left behind. end is when the search is over.
func (r *Run) supervise(t *testing.T, scenario func(testing.TB), end time.Time) *stall {
	done := make(chan any, 1)
	go func() {
		defer func() { done <- recover() }()
		synctest.Test(t, func(t *testing.T) { r.execute(t, scenario) })
	}()
	patrol := time.NewTicker(patrolTime)
	defer patrol.Stop()
	limit := spinLimit
	if r.cfg.Budget > 0 {
		limit = min(spinLimit, max(spinLimit/4, int(r.cfg.Budget/patrolTime/4)))
	}
	var progress int64
	for idle, blocked := 0, 0; ; {
		select {
		case p := <-done:
			// Goroutines that the code under test leaves behind end with its process in production.
			if p != nil && !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited") {
				return &stall{stack: fmt.Sprint(p)}
			}
			return nil
		case <-patrol.C:
		}
		r.overdue.Store(passed(r.deadline))
		if now := r.progress.Load(); now != progress {
			progress, idle, blocked = now, 0, 0
			continue
		}
		if idle++; blocked == 0 && idle != 3 && idle%10 != 0 {
			continue
		}
		id, _ := r.bubble.Load().(string)
		s := inspect(id)
		if blocked++; !s.mutex {
			blocked = 0
		}
		s.overdue = idle >= briefLimit && idle < limit && r.overdue.Load() && passed(end)
		waitsOnSocket := idle >= briefLimit && s.socket
		isStuck := blocked == 2 || idle >= limit || waitsOnSocket
		if isStuck || s.overdue {
			return &s
		}
	}
}

var bubbleSyntax = regexp.MustCompile(`synctest bubble \d+\b`)

// inspect finds the goroutine of a bubble that is not durably blocked.
func inspect(bubble string) (s stall) {
	buffer := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		header, _, _ := strings.Cut(stack, "\n")
		switch {
		case bubble == "" || bubbleSyntax.FindString(header) != bubble || strings.Contains(header, "(durable)"):
		case strings.Contains(header, "IO wait"):
			s = stall{socket: true, stack: stack}
		case s.socket && !strings.Contains(header, "[runn"):
		case strings.Contains(header, "Mutex."):
			s = stall{mutex: true, stack: stack}
		default:
			return stall{stack: stack}
		}
	}
	return s
}

func stackHeader() string {
	var buffer [128]byte
	header, _, _ := strings.Cut(string(buffer[:runtime.Stack(buffer[:], false)]), "\n")
	return header
}

func bubbleID() string { return bubbleSyntax.FindString(stackHeader()) }

func goroutineID() string {
	id, _, _ := strings.Cut(stackHeader(), " [")
	return id
}
