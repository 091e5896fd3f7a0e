package crilog

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

// maxLogLine is the length at which a line is split into parts; kubectl logs joins them again.
const maxLogLine = 16 << 10

// File writes a container's output in CRI's format: time, stream, tag (F for a full line, P for a partial one) and text, one record per
// line. Lines that cannot be written are lost, and the container keeps running.
type File struct {
	dir  string // paths cannot escape it, even through links
	path string // in dir

	mu     sync.Mutex
	file   *os.File
	closed bool
}

// Open opens the log at path in dir, and creates its parent directories. An empty dir or path means no log.
func Open(dir, path string) (*File, error) {
	l := &File{dir: dir, path: path}
	if dir == "" || path == "" {
		return l, nil
	}
	if err := files.MkdirAllUnsynced(dir, 0o755); err != nil {
		return nil, err
	}
	return l, l.Reopen()
}

// Reopen opens the file by its name again, after it has been rotated.
func (l *File) Reopen() error {
	if l.dir == "" || l.path == "" {
		return nil
	}
	root, err := os.OpenRoot(l.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if parent := filepath.Dir(l.path); parent != "." {
		if err := files.MkdirAllUnsyncedIn(root, parent, 0o755); err != nil {
			return err
		}
	}
	info, missing := root.Lstat(l.path)
	if missing == nil && !info.Mode().IsRegular() {
		return &os.PathError{Op: "open log", Path: filepath.Join(l.dir, l.path), Err: os.ErrInvalid}
	}
	file, err := root.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return err
	}
	if missing != nil {
		_ = file.Chmod(0o640) // regardless of the umask; some file systems have fixed modes
	}
	l.mu.Lock()
	old := l.file
	if l.closed {
		old = file
	} else {
		l.file = file
	}
	l.mu.Unlock()
	if old != nil {
		old.Close()
	}
	return nil
}

func (l *File) write(line []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		_, _ = l.file.Write(line)
	}
}

// Close closes the file. Later output is discarded.
func (l *File) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}

// Copy logs the data from r as stream until EOF, and passes each chunk to tap first.
func (l *File) Copy(stream string, r io.Reader, tap func([]byte)) {
	w := l.Stream(stream)
	defer w.Flush()
	buf := make([]byte, 2*maxLogLine)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			tap(buf[:n])
			_, _ = w.Write(buf[:n])
		}
		if err != nil {
			return
		}
	}
}

// Writer logs one stream line by line. It is safe for concurrent use.
type Writer struct {
	file   *File
	stream string

	mu      sync.Mutex
	pending []byte // an unfinished line
}

// Stream returns a writer for "stdout" or "stderr".
func (l *File) Stream(stream string) *Writer { return &Writer{file: l, stream: stream} }

// Write implements io.Writer and never fails.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = w.file.lines(w.stream, append(w.pending, p...))
	return len(p), nil
}

// Flush logs an unfinished line as a whole one.
func (w *Writer) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.pending) > 0 {
		w.file.write(appendLogLine(nil, time.Now(), w.stream, w.pending, false))
		w.pending = nil
	}
}

// lines logs all complete lines of data, and the parts of a line that is too long. It returns the remainder.
func (l *File) lines(stream string, data []byte) []byte {
	var out []byte
	rest, now := data, time.Now()
	for {
		i := bytes.IndexByte(rest, '\n')
		switch {
		case i >= 0 && i <= maxLogLine:
			out = appendLogLine(out, now, stream, rest[:i], false)
			rest = rest[i+1:]
		case i > maxLogLine || len(rest) > maxLogLine:
			out = appendLogLine(out, now, stream, rest[:maxLogLine], true)
			rest = rest[maxLogLine:]
		default:
			if len(out) > 0 {
				l.write(out)
			}
			return append(data[:0], rest...)
		}
	}
}

func appendLogLine(out []byte, now time.Time, stream string, text []byte, partial bool) []byte {
	out = now.UTC().AppendFormat(out, "2006-01-02T15:04:05.000000000Z07:00")
	out = append(out, ' ')
	out = append(out, stream...)
	if partial {
		out = append(out, " P "...)
	} else {
		out = append(out, " F "...)
	}
	out = append(out, text...)
	return append(out, '\n')
}
