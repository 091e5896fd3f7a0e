package unitlog

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/unit/mask"
)

const (
	// segmentBytes is the size of a log's files: log.N has the bytes from N*segmentBytes on. If a log was discarded up to the Kth byte
	// of a segment, log.N.K has the rest.
	segmentBytes = 4 << 20

	// lostNotice replaces output that could not be written. Until the notice itself can be written, the empty file lostFile exists.
	lostNotice = "\n[output was lost here: the agent could not write to its disk]\n"
	lostFile   = "log.lost"

	// runFile has the offset at which the latest run began, unless that is 0.
	runFile = "log.run"
)

// Log is the output of one binding. Readers use the files, so that they never delay the writer.
type Log struct {
	all   *Store
	dir   string
	limit int64
	log   *zap.Logger

	mu         sync.Mutex
	start, end int64         // the offsets of what is kept
	file       *os.File      // the last segment, if it is open
	grown      chan struct{} // closed by the next write; nil if no reader waits
	times      timeIndex
	runOffset  int64 // see runFile
	closed     bool
	written    time.Time
	failing    bool  // output was lost at the end
	inherited  int64 // the value of end that an earlier process left
	repeated   int64 // how many of the next bytes are already stored; see Replay
	masker     mask.Masker
	release    *time.Timer // flushes masker; nil unless that holds output back
}

// load finds the log's files.
func (l *Log) load() {
	entries, _ := os.ReadDir(l.dir) // it need not exist
	found := false
	for _, e := range entries {
		l.failing = l.failing || e.Name() == lostFile
		var number, skipped uint32
		if n, _ := fmt.Sscanf(e.Name(), "log.%d.%d", &number, &skipped); n == 0 {
			continue
		}
		info, err := e.Info()
		if err != nil {
			continue
		}
		first := int64(number)*segmentBytes + int64(skipped)
		if !found || first < l.start {
			l.start, found = first, true
		}
		if end := first + info.Size(); end > l.end {
			l.end, l.written = end, info.ModTime()
		}
	}
	l.times = timeIndex{dir: l.dir, sizes: map[int64]int64{}}
	l.times.load(entries, l.start, l.end)
	if found {
		text, _ := os.ReadFile(filepath.Join(l.dir, runFile)) // it need not exist
		offset, _ := strconv.ParseInt(string(text), 10, 64)
		l.runOffset = min(max(0, offset), l.end)
	}
}

// BeginRun notes that the following output is that of another run.
func (l *Log) BeginRun() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flushMasker(); l.runOffset != l.end {
		l.runOffset = l.end
		// At worst, a run that another process adopts includes earlier output.
		_ = os.WriteFile(filepath.Join(l.dir, runFile), strconv.AppendInt(nil, l.end, 10), 0o600)
	}
}

// segment returns the file that has an offset, and the offset of its first byte, if the log is kept from start on.
func (l *Log) segment(start, offset int64) (path string, first int64) {
	name := fmt.Sprint("log.", offset/segmentBytes)
	if first = max(start, offset-offset%segmentBytes); first%segmentBytes != 0 {
		name = fmt.Sprint(name, ".", first%segmentBytes)
	}
	return filepath.Join(l.dir, name), first
}

// Write implements io.Writer. A full disk loses output, but does not fail the unit.
func (l *Log) Write(p []byte) (int, error) {
	defer l.all.Trim()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return len(p), nil
	}
	l.store(l.mask(p))
	return len(p), nil
}

// Mark implements agentapi.Run.MarkLog.
func (l *Log) Mark() (position int64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end - l.repeated, l.masker.Settled() && l.repeated == 0
}

// Replay implements agentapi.Run.ReplayLog.
func (l *Log) Replay(position int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.repeated = max(0, l.inherited-position)
}

// EndReplay keeps the next run from losing output if less was replayed than the log has.
func (l *Log) EndReplay() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushMasker()
	l.repeated = 0
}

func (l *Log) store(p []byte) {
	skipped := min(l.repeated, int64(len(p)))
	if p, l.repeated = p[skipped:], l.repeated-skipped; len(p) == 0 {
		return
	}
	defer l.wakeReaders()
	if l.failing { // the disk was checked at the first failure
		if l.all.disk.Full() || l.appendBytes([]byte(lostNotice)) != nil {
			return
		}
		l.failing = false
		_ = os.Remove(filepath.Join(l.dir, lostFile)) // at worst the notice is repeated
	}
	if err := l.all.disk.Write(func() error { return l.appendBytes(p) }); err != nil {
		l.log.Warn("cannot write the unit's log; its output is lost", zap.Error(err))
		l.failing = true
		touch(filepath.Join(l.dir, lostFile))
	}
}

func (l *Log) appendBytes(p []byte) (err error) {
	l.written = time.Now()
	for len(p) > 0 {
		if l.file == nil {
			path, _ := l.segment(l.start, l.end)
			if l.file, err = openLogFile(path); err != nil {
				return err
			}
		}
		n, err := l.file.Write(p[:min(int64(len(p)), segmentBytes-l.end%segmentBytes)])
		if n > 0 {
			l.all.used.Add(int64(n) + l.times.mark(l.end, l.written))
		}
		p, l.end = p[n:], l.end+int64(n)
		if err != nil {
			return err
		}
		if l.end%segmentBytes == 0 {
			l.closeFile()
		}
		for l.end-nextSegment(l.start) >= l.limit {
			l.discardSegment()
		}
	}
	return nil
}

// discardSegment removes the oldest file. If that is also the last, an empty one records where the log ends.
func (l *Log) discardSegment() {
	oldest, _ := l.segment(l.start, l.start)
	next := min(l.end, nextSegment(l.start))
	l.all.used.Add(l.start - next - l.times.discard(l.start/segmentBytes))
	l.start = next
	l.closeFile()
	_ = os.Remove(oldest) // at worst it goes with the directory
	if l.start == l.end {
		last, _ := l.segment(l.start, l.end)
		touch(last)
	}
}

func nextSegment(offset int64) int64 { return offset - offset%segmentBytes + segmentBytes }

func openLogFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// touch tries to create an empty file, which most file systems allow even when they are full.
func touch(path string) {
	if f, err := openLogFile(path); err == nil {
		_ = f.Close()
	}
}

func (l *Log) closeFile() {
	if l.file != nil {
		_ = l.file.Close() // writes have reported their errors
		l.file = nil
	}
}

func (l *Log) wakeReaders() {
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
}

// Close ends the log for the readers that follow it. It can still be read.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushMasker()
	l.closed = true
	l.masker, l.log = mask.Masker{}, zap.NewNop() // the log stays in memory until its unit is deleted
	l.closeFile()
	l.wakeReaders()
}

// Extent returns the offsets of the retained output, and a channel that is closed when they change. The channel is nil once the log is
// closed.
func (l *Log) Extent() (start, end int64, grown <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grown == nil && !l.closed {
		l.grown = make(chan struct{})
	}
	return l.start, l.end, l.grown
}

// Mask hides a secret in all later output.
func (l *Log) Mask(secret string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.masker.Add(secret)
}

// MaskSource hides secrets that can change, as mask.Masker.Update does.
func (l *Log) MaskSource(name, run string, values []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.masker.Update(name, run, values)
}

// Masked returns a text without the secrets.
func (l *Log) Masked(text string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.masker.Replace(text)
}

const maxHoldBack = 100 * time.Millisecond

// mask returns what can be stored after a write. The caller holds the mutex.
func (l *Log) mask(p []byte) []byte {
	out := l.masker.Feed(p)
	held := l.masker.Held()
	if held <= len(p) { // nothing is left of earlier writes
		l.cancelRelease()
	}
	if held > 0 && l.release == nil {
		var timer *time.Timer
		timer = time.AfterFunc(maxHoldBack, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.release == timer {
				l.flushMasker()
			}
		})
		l.release = timer
	}
	return out
}

// flushMasker stores the output that is held back. The caller holds the mutex.
func (l *Log) flushMasker() {
	l.cancelRelease()
	l.store(l.masker.Flush())
}

func (l *Log) cancelRelease() {
	if l.release != nil {
		l.release.Stop()
		l.release = nil
	}
}
