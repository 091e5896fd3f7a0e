package agent

import (
	"cmp"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const defaultTotalLogBytes = 1 << 30

// logStore has the logs of all bindings, and keeps their total size within a limit. Its mutex is taken before that of a log.
type logStore struct {
	disk  *disk
	limit int64
	used  atomic.Int64 // the sum of what the logs keep

	mu   sync.Mutex
	logs map[string]*unitLog // by directory
}

// loadLogs finds the logs that earlier runs of the agent have left.
func (a *Agent) loadLogs() *logStore {
	store := &logStore{disk: a.disk, limit: a.cfg.MaxTotalLogBytes, logs: map[string]*unitLog{}}
	for _, s := range a.supervisors {
		if a.cfg.MaxTotalLogBytes == 0 {
			store.limit = max(store.limit, defaultTotalLogBytes, 2*min(s.maxLogBytes, math.MaxInt64/2))
		}
		entries, _ := os.ReadDir(s.root) // it need not exist
		for _, e := range entries {
			store.open(filepath.Join(s.root, e.Name()), s.maxLogBytes, a.cfg.Logger).close()
		}
	}
	store.trim()
	return store
}

// open returns the log in a directory for writing. An earlier one of that directory must be closed.
func (s *logStore) open(dir string, limit int64, log *zap.Logger) *unitLog {
	s.forget(dir)
	l := &unitLog{all: s, dir: dir, limit: limit, log: log}
	l.load()
	l.inherited = l.end
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs[dir] = l
	s.used.Add(l.end - l.start)
	return l
}

// find returns the log in a directory, or nil.
func (s *logStore) find(dir string) *unitLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logs[dir]
}

// forget stops counting the closed log in a directory, if there is one.
func (s *logStore) forget(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[dir]; l != nil {
		s.used.Add(-l.usage().bytes)
		delete(s.logs, dir)
	}
}

// trim discards output if the limit is exceeded, and a tenth more so that it is seldom needed. The logs of ended units go first, oldest
// first, since the control plane has their ends. Then the largest of the others lose their beginnings.
func (s *logStore) trim() {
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
	log     *unitLog
	bytes   int64
	written time.Time
	closed  bool
}

func (l *unitLog) usage() logUsage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return logUsage{l, l.end - l.start, l.written, l.closed}
}

// shorten discards the log's oldest file, and returns how many bytes remain.
func (l *unitLog) shorten() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardSegment()
	return l.end - l.start
}
