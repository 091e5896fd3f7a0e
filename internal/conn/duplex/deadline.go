package duplex

import (
	"sync"
	"time"
)

// deadline behaves like the deadline of a net.Conn: a change also applies to the calls that are waiting. The zero value means none.
type deadline struct {
	mu      sync.Mutex
	passed  chan struct{} // is replaced only once it is closed
	timer   *time.Timer
	version int // identifies a timer that was stopped too late
}

// expired returns a channel that is closed when the deadline has passed.
func (d *deadline) expired() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.passed == nil {
		d.passed = make(chan struct{})
	}
	return d.passed
}

func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.version++
	if d.timer != nil {
		d.timer.Stop()
	}
	if d.passed == nil || isClosed(d.passed) {
		d.passed = make(chan struct{})
	}
	switch left, version := time.Until(t), d.version; {
	case t.IsZero():
	case left <= 0:
		close(d.passed)
	default:
		d.timer = time.AfterFunc(left, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.version == version {
				close(d.passed)
			}
		})
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
