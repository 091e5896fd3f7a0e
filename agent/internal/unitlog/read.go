package unitlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

// CopyTo writes the log to w, and calls flush before it waits for more. It writes a notice line for any part that is no longer kept.
func (l *Log) CopyTo(ctx context.Context, w *logstream.Writer, flush func() error) error {
	start, end, grown := l.Extent()
	at, err := w.Begin(0, end)
	if err != nil {
		return err
	}
	for {
		if err := l.copyRange(w, start, at, end); err != nil {
			return err
		}
		if !w.Follow || grown == nil {
			return w.Piece(l.pendingNotice(), 0, end)
		}
		if err := flush(); err != nil {
			return err
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
		at = end
		start, end, grown = l.Extent()
	}
}

// Tail returns up to n bytes from the end of the log, or with onlyRun from the end of the latest run.
func (l *Log) Tail(n int64, onlyRun bool) (*logstream.Excerpt, error) {
	l.mu.Lock()
	l.flushMasker()
	start, end, run := l.start, l.end, l.runOffset
	l.mu.Unlock()
	from := max(start, end-n)
	if onlyRun {
		from = max(from, run)
	}
	var text bytes.Buffer
	err := l.copyRange(&logstream.Writer{To: &text}, start, from, end)
	text.Write(l.pendingNotice())
	excess := max(0, int64(text.Len())-agentapi.MaxSavedLogBytes) // because of notices
	index := logstream.Index{RunOffset: run, Marks: l.times.read(from, end)}
	return &logstream.Excerpt{Offset: from + excess, Text: text.Bytes()[excess:], Index: index}, err
}

// pendingNotice returns lostNotice if that has yet to be written.
func (l *Log) pendingNotice() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failing {
		return []byte(lostNotice)
	}
	return nil
}

// copyRange copies the output between two offsets of a log that is kept from start on.
func (l *Log) copyRange(w *logstream.Writer, start, from, to int64) error {
	err := w.Gap(from, start)
	for at := max(from, start); at < to && err == nil; at = nextSegment(at) {
		err = l.copySegment(w, start, at, min(to, nextSegment(at)))
	}
	return err
}

func (l *Log) copySegment(w *logstream.Writer, start, from, to int64) error {
	path, first := l.segment(start, from)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return w.Gap(from, to)
	} else if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	section, buffer := io.NewSectionReader(f, from-first, to-from), make([]byte, min(to-from, 32<<10))
	for err == nil {
		var n int
		n, err = section.Read(buffer)
		var marks []logstream.Mark
		if w.Timestamps {
			marks = l.times.read(from, from+int64(n))
		}
		if err := w.Output(from, buffer[:n], marks); err != nil {
			return err
		}
		from += int64(n)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	return w.Gap(from, to)
}
