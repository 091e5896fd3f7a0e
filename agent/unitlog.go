package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// segmentBytes is the size of a log's files: log.N has the bytes from N*segmentBytes on.
const segmentBytes = 4 << 20

// unitLog is the output of one binding. Readers use the files, so that they never delay the writer.
type unitLog struct {
	dir   string
	limit int64
	log   *zap.Logger

	mu         sync.Mutex
	start, end int64         // the offsets of what is kept
	file       *os.File      // the last segment, if it is open
	grown      chan struct{} // closed by the next write; nil if no reader waits
	closed     bool
	failing    bool
	masker     masker
	release    *time.Timer // flushes masker; nil unless that holds output back
}

func openLog(dir string, limit int64, log *zap.Logger) *unitLog {
	l := &unitLog{dir: dir, limit: limit, log: log}
	entries, _ := os.ReadDir(dir) // it need not exist
	found := false
	for _, e := range entries {
		n, nameErr := strconv.ParseInt(strings.TrimPrefix(e.Name(), "log."), 10, 32)
		info, err := e.Info()
		if nameErr != nil || err != nil {
			continue
		}
		if !found || n*segmentBytes < l.start {
			l.start, found = n*segmentBytes, true
		}
		l.end = max(l.end, n*segmentBytes+info.Size())
	}
	return l
}

func (l *unitLog) segment(offset int64) string {
	return filepath.Join(l.dir, fmt.Sprint("log.", offset/segmentBytes))
}

// Write implements io.Writer. A full disk loses output, but does not fail the unit.
func (l *unitLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return len(p), nil
	}
	l.store(l.mask(p))
	return len(p), nil
}

func (l *unitLog) store(p []byte) {
	if len(p) == 0 {
		return
	}
	err := l.appendBytes(p)
	if err != nil && !l.failing {
		l.log.Warn("cannot write the unit's log; its output is lost", zap.Error(err))
	}
	l.failing = err != nil
	l.wakeReaders()
}

func (l *unitLog) appendBytes(p []byte) (err error) {
	for len(p) > 0 {
		if l.file == nil {
			if l.file, err = os.OpenFile(l.segment(l.end), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
				return err
			}
		}
		n, err := l.file.Write(p[:min(int64(len(p)), segmentBytes-l.end%segmentBytes)])
		p, l.end = p[n:], l.end+int64(n)
		if err != nil {
			return err
		}
		if l.end%segmentBytes == 0 {
			l.closeFile()
		}
		for ; l.end-l.start-segmentBytes >= l.limit; l.start += segmentBytes {
			_ = os.Remove(l.segment(l.start)) // at worst it goes with the directory
		}
	}
	return nil
}

func (l *unitLog) closeFile() {
	if l.file != nil {
		_ = l.file.Close() // writes have reported their errors
		l.file = nil
	}
}

func (l *unitLog) wakeReaders() {
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
}

// close ends the log for those who follow it. It can still be read.
func (l *unitLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushMasker()
	l.closed = true
	l.closeFile()
	l.wakeReaders()
}

// extent returns the offsets of what is kept, and a channel that is closed when they change. That is nil once the log is closed.
func (l *unitLog) extent() (start, end int64, grown <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grown == nil && !l.closed {
		l.grown = make(chan struct{})
	}
	return l.start, l.end, l.grown
}

// copyTo writes the log to w, and calls flush before it waits for more. A line stands for any part that is no longer kept.
func (l *unitLog) copyTo(ctx context.Context, w io.Writer, o agentapi.LogOptions, flush func() error) error {
	var at int64
	start, end, grown := l.extent()
	if o.TailBytes >= 0 {
		at = max(0, end-o.TailBytes)
	}
	for {
		for at < end {
			next := max(start, min(end, at-at%segmentBytes+segmentBytes))
			n, err := l.copySegment(w, at, next)
			if err == nil && at+n < next {
				_, err = fmt.Fprintf(w, "[%d bytes of output are no longer available]\n", next-at-n)
			}
			if err != nil {
				return err
			}
			at = next
		}
		if !o.Follow || grown == nil {
			return nil
		}
		if err := flush(); err != nil {
			return err
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
		start, end, grown = l.extent()
	}
}

func (l *unitLog) copySegment(w io.Writer, from, to int64) (int64, error) {
	f, err := os.Open(l.segment(from))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	return io.Copy(w, io.NewSectionReader(f, from%segmentBytes, to-from))
}

// tail returns up to n bytes from the end of the log, and the number of bytes before them.
func (l *unitLog) tail(ctx context.Context, n int64) (data []byte, omitted int64, err error) {
	l.mu.Lock()
	l.flushMasker()
	l.mu.Unlock()
	var b bytes.Buffer
	_, end, _ := l.extent()
	err = l.copyTo(ctx, &b, agentapi.LogOptions{TailBytes: n}, nil)
	return b.Bytes(), max(0, end-n), err
}
