package unitlog

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Store has the logs of all bindings, and keeps their total size within a limit. Its mutex is taken before that of a log.
type Store struct {
	disk  Disk
	limit int64
	used  atomic.Int64 // the sum of what the logs keep

	mu   sync.Mutex
	logs map[string]*Log // by directory
}

// Disk is the file system of the logs.
type Disk interface {
	Write(write func() error) error // calls write, and takes note of a failure
	Full() bool                     // a test makes all writes fail
}

// NewStore returns a store without logs. limit is in bytes.
func NewStore(disk Disk, limit int64) *Store {
	return &Store{disk: disk, limit: limit, logs: map[string]*Log{}}
}

// Open returns the log in a directory for writing. An earlier one of that directory must be closed.
func (s *Store) Open(dir string, limit int64, log *zap.Logger) *Log {
	s.Forget(dir)
	l := &Log{all: s, dir: dir, limit: limit, log: log}
	l.load()
	l.inherited = l.end
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs[dir] = l
	s.used.Add(l.size())
	return l
}

// Find returns the log in a directory, or nil.
func (s *Store) Find(dir string) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logs[dir]
}

// Forget stops counting the closed log in a directory, if there is one.
func (s *Store) Forget(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[dir]; l != nil {
		s.used.Add(-l.size())
		delete(s.logs, dir)
	}
}

// Trim discards output if the limit is exceeded, and a tenth more so that it is seldom needed. The logs of ended units go first, oldest
// first, since the control plane has their ends. Then the largest of the others lose their beginnings.
func (s *Store) Trim() {
	if s.used.Load() <= s.limit {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var closed, open []logUsage
	for _, l := range s.logs {
		if u := l.usage(); u.bytes > 0 && u.closed {
			closed = append(closed, u)
		} else if u.bytes > 0 {
			open = append(open, u)
		}
	}
	slices.SortFunc(closed, func(a, b logUsage) int { return a.written.Compare(b.written) })
	for s.used.Load() > s.limit-s.limit/10 {
		if len(closed) > 0 {
			for left := closed[0].bytes; left > 0; {
				left = closed[0].log.shorten()
			}
			closed = closed[1:]
			continue
		}
		slices.SortFunc(open, func(a, b logUsage) int { return cmp.Compare(b.bytes, a.bytes) })
		if len(open) == 0 || open[0].bytes == 0 {
			return
		}
		open[0].bytes = open[0].log.shorten()
	}
}

// logUsage is the state of a log at one moment.
type logUsage struct {
	log     *Log
	bytes   int64
	written time.Time
	closed  bool
}

func (l *Log) usage() logUsage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return logUsage{l, l.end - l.start, l.written, l.closed}
}

// size returns the log's contribution to Store.used.
func (l *Log) size() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end - l.start + l.times.size()
}

// shorten discards the log's oldest file, and returns how many bytes remain.
func (l *Log) shorten() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardSegment()
	return l.end - l.start
}
