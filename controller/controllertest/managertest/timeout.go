package managertest

import (
	"flag"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// realTimeout takes the place of the flag -test.timeout. In a bubble, package testing would measure that in virtual time.
type realTimeout struct {
	limit atomic.Int64 // a time.Duration; 0 means none
}

// enforceTimeout applies -test.timeout in real time until stop is called. Call it outside the bubble, before m.Run. The flags may be
// parsed later, since a TestMain can define its own first.
func enforceTimeout() (stop func()) {
	f, timeout := flag.Lookup("test.timeout"), &realTimeout{}
	_ = timeout.Set(f.Value.String()) // both are durations
	_ = f.Value.Set("0")
	f.Value = timeout

	began, done := time.Now(), make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
			if limit := time.Duration(timeout.limit.Load()); limit > 0 && time.Since(began) >= limit {
				debug.SetTraceback("all")
				panic(fmt.Sprintf("test timed out after %v of real time", limit))
			}
		}
	}()
	return func() { close(done) }
}

// Set implements flag.Value.
func (t *realTimeout) Set(text string) error {
	limit, err := time.ParseDuration(text)
	t.limit.Store(int64(limit))
	return err
}

// Get implements flag.Getter.
func (t *realTimeout) Get() any { return time.Duration(t.limit.Load()) }

func (t *realTimeout) String() string { return fmt.Sprint(t.Get()) }
