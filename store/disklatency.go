package store

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/raftlog"
)

const (
	// slowWrite is the latency from which a write to the log is slow. An election takes three writes in a row at each voter, so
	// disks that are much slower cannot hold one within Raft's timeout of a second.
	slowWrite = 250 * time.Millisecond
	// slowFor is how long most writes must have been slow before the disk counts as slow.
	slowFor = 3 * time.Second
	// timePerByte is the additional time that a write may take for its size: 20 MB/s.
	timePerByte = 50 * time.Nanosecond
	// maxStrikes is how many fast writes it takes at most to clear a disk of suspicion.
	maxStrikes = 3
)

// diskState is how a member's disk has performed lately.
type diskState struct {
	latency time.Duration // of the last write, or of the last slow one while the disk is suspect
	slow    bool          // writes have been slow for slowFor
}

// suspect reports whether a recent write was slow.
func (s diskState) suspect() bool { return s.latency >= slowWrite }

// diskLatency measures the writes to the log, including one that has not returned yet. Raft writes one at a time.
type diskLatency struct {
	mu      sync.Mutex
	due     time.Time // when the write in progress should end on a disk without latency; zero if there is none
	latency time.Duration
	strikes int       // a slow write adds one, and a fast write takes one away
	since   time.Time // when the write of the first strike was due
	until   time.Time // when the last slow write ended
}

func (l *diskLatency) begin(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due = time.Now().Add(time.Duration(bytes) * timePerByte)
}

func (l *diskLatency) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if took := max(0, time.Since(l.due)); took >= slowWrite {
		if l.strikes == 0 {
			l.since = l.due
		}
		l.strikes, l.latency, l.until = min(l.strikes+1, maxStrikes), took, time.Now()
	} else if l.strikes = max(0, l.strikes-1); l.strikes == 0 {
		l.latency = took
	}
	l.due = time.Time{}
}

// state does not call a disk slow for one long write that it did not see in progress: the process may have been paused.
func (l *diskLatency) state() diskState {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := diskState{latency: l.latency}
	strikes, until := l.strikes, l.until
	if waited := time.Since(l.due); !l.due.IsZero() && waited >= slowWrite {
		if s.latency = max(s.latency, waited); waited >= slowFor && l.strikes == 0 {
			l.strikes, l.since = 1, l.due // so that the disk is still slow when this write ends
		}
		strikes, until = l.strikes+1, time.Now()
	}
	s.slow = strikes >= 2 && until.Sub(l.since) >= slowFor
	return s
}

// measuredDisk reports its writes to a diskLatency.
type measuredDisk struct {
	raftlog.Disk
	latency *diskLatency
}

func (d *measuredDisk) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

func (d *measuredDisk) StoreLogs(entries []*raft.Log) error {
	bytes := 0
	for _, e := range entries {
		bytes += len(e.Data)
	}
	d.latency.begin(bytes)
	defer d.latency.end()
	return d.Disk.StoreLogs(entries)
}
