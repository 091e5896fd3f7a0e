package gateway

import (
	"io"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	maxQueuedAccessBytes = 4 << 20 // some ten thousand lines

	// accessLossInterval is the time from a dropped line to the warning that counts it and those after it.
	accessLossInterval = 5 * time.Second

	// accessFlushTimeout limits how long Close waits for the queued lines.
	accessFlushTimeout = 5 * time.Second
)

// accessQueue passes lines to Config.AccessLog. A request waits neither for that writer nor for the logger, which may share its output.
// Each line is either written or counted as dropped. A goroutine runs only while there are lines, so a Gateway need not be closed.
type accessQueue struct {
	to  io.Writer
	log *zap.Logger

	mu      sync.Mutex
	lines   [][]byte
	bytes   int           // of lines
	drained chan struct{} // closed when the goroutine that writes has ended; nil while there is none

	dropped int64       // since the last warning
	failure error       // the latest of a write since that warning
	warning *time.Timer // not nil while dropped is positive
}

func (q *accessQueue) add(line []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes+len(line) > maxQueuedAccessBytes {
		q.dropLocked(1)
		return
	}
	q.lines, q.bytes = append(q.lines, line), q.bytes+len(line)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.write(q.drained)
	}
}

func (q *accessQueue) write(drained chan struct{}) {
	defer close(drained)
	for line := q.next(); line != nil; line = q.next() {
		if _, err := q.to.Write(line); err != nil {
			q.mu.Lock()
			q.failure = err
			q.dropLocked(1)
			q.mu.Unlock()
		}
	}
}

// next returns nil if the queue is empty. The caller must then end, since the next line starts another goroutine.
func (q *accessQueue) next() []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		q.lines, q.drained = nil, nil
		return nil
	}
	line := q.lines[0]
	q.lines[0] = nil
	q.lines, q.bytes = q.lines[1:], q.bytes-len(line)
	return line
}

func (q *accessQueue) dropLocked(lines int) {
	if q.dropped += int64(lines); q.dropped > 0 && q.warning == nil {
		q.warning = time.AfterFunc(accessLossInterval, q.warn)
	}
}

func (q *accessQueue) warn() {
	q.mu.Lock()
	dropped, failure := q.dropped, q.failure
	if q.warning != nil {
		q.warning.Stop()
	}
	q.dropped, q.failure, q.warning = 0, nil, nil
	q.mu.Unlock()
	if dropped > 0 {
		q.log.Warn("dropped lines of the access log", zap.Int64("lines", dropped), zap.Error(failure))
	}
}

// flush waits for the queued lines, drops those that take too long, and reports all losses.
func (q *accessQueue) flush() {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained != nil {
		select {
		case <-drained:
		case <-time.After(accessFlushTimeout):
			q.mu.Lock()
			q.dropLocked(len(q.lines))
			q.lines, q.bytes = nil, 0
			q.mu.Unlock()
		}
	}
	q.warn()
}
