package bubble

import (
	"context"
	"os"
	"os/signal"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A stall is reported when this many looks in a row find the same goroutines waiting. Short work gets no warning.
const (
	lookTime   = time.Second
	stallLooks = 10
)

// Run calls f in a new bubble whose clock starts at the real time. It returns nil when f has ended, whatever goroutines it leaves behind,
// as a test binary would exit. If the bubble stalls permanently, f is left waiting. For a stall that may end, Run calls warn once. A panic
// or a deadlock ends the process.
func Run(f func(), warn func(*Stall)) *Stall {
	initSignals()
	InitResolver(context.Background())

	began := time.Now()
	name, done := make(chan string, 1), make(chan struct{})
	var ended atomic.Bool
	go func() {
		defer func() {
			if !ended.Load() {
				debug.SetTraceback("all") // a deadlock, which this goroutine's stack does not explain
				return
			}
			_ = recover() // synctest also calls it a deadlock if goroutines remain, as Ginkgo's interrupt handler does
		}()
		// TestMain has no testing.T. This one gets no failures: f does not see it, and has a goroutine of its own.
		synctest.Test(&testing.T{}, func(*testing.T) {
			name <- Current()
			time.Sleep(time.Until(began.Round(0))) // certificates in fixtures are not valid in the year 2000
			returned := make(chan struct{})
			go func() {
				defer func() { // f may end with runtime.Goexit
					if p := recover(); p != nil {
						panic(p) // before the process can exit as if f had passed
					}
					close(returned)
				}()
				f()
			}()
			<-returned
			ended.Store(true)
			close(done)
		})
	}()
	return watch(<-name, done, warn)
}

// initSignals has the runtime create its channels for signals outside any bubble. It does so at the first call of Notify.
func initSignals() {
	c := make(chan os.Signal, 1)
	signal.Notify(c, os.Interrupt)
	signal.Stop(c)
}

// watch looks at a bubble until done is closed or the bubble stalls permanently.
func watch(name string, done <-chan struct{}, warn func(*Stall)) *Stall {
	var previous string
	for same := 0; ; {
		select {
		case <-done:
			return nil
		case <-time.After(lookTime):
		}
		stall, state := inspect(name, stacks())
		if same++; stall == nil || state != previous {
			same, previous = 0, state
		}
		if same != stallLooks {
			continue
		}
		if stall.isPermanent() {
			return stall
		}
		warn(stall)
	}
}

// Sockets returns the number of sockets that the process has open, or 0 on a system without /dev/fd.
func Sockets() (n int) {
	entries, _ := os.ReadDir("/dev/fd")
	for _, e := range entries {
		if info, err := os.Stat("/dev/fd/" + e.Name()); err == nil && info.Mode()&os.ModeSocket != 0 {
			n++
		}
	}
	return n
}
