package crilog

import (
	"bufio"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/keelson-dev/keelson/kubelet/logs"
)

// rotateBytes is how much of a file is read before it is replaced.
const rotateBytes = 4 << 20

// Reader consumes a log while a runtime writes it, and frees the disk space of what it has read.
type Reader struct {
	path    string
	streams map[string]io.Writer

	// The file at path is last. Its unlinked predecessor stays open, because a runtime may still write to it after reopening the log.
	files    []*readFile
	replaced bool // the runtime has yet to open the last file
}

type readFile struct {
	*os.File
	offset, size int64
}

// NewReader creates the log at path, since a runtime would make it readable only by root. A nil writer discards its stream.
func NewReader(path string, stdout, stderr io.Writer) (*Reader, error) {
	r := &Reader{path: path, streams: map[string]io.Writer{"stdout": stdout, "stderr": stderr}}
	return r, r.create()
}

func (r *Reader) create() error {
	f, err := os.OpenFile(r.path, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	r.files = append(r.files, &readFile{File: f})
	if len(r.files) > 2 {
		_ = r.files[0].Close()
		r.files = r.files[1:]
	}
	return nil
}

// Copy writes the complete records that the log has now, and reports whether there were any.
func (r *Reader) Copy() (copied bool, err error) {
	for _, f := range slices.Backward(r.files) { // in this order, no record overtakes one of the older file
		info, err := f.Stat()
		if err != nil {
			return false, err
		}
		f.size = info.Size()
	}
	for _, f := range r.files {
		before := f.offset
		if err := r.copyFile(f); err != nil {
			return false, err
		}
		copied = copied || f.offset > before
	}
	return copied, nil
}

func (r *Reader) copyFile(f *readFile) error {
	if f.offset >= f.size {
		return nil
	}
	lines := bufio.NewReader(io.NewSectionReader(f, f.offset, f.size-f.offset))
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		f.offset += int64(len(line))
		record, err := logs.Parse(line)
		if err != nil || r.streams[record.Stream] == nil { // a full disk can leave a corrupt record
			continue
		}
		if !record.Partial {
			record.Text = append(record.Text, '\n')
		}
		if _, err := r.streams[record.Stream].Write(record.Text); err != nil {
			return err
		}
	}
}

// Rotate replaces a large log, and calls reopen to tell the runtime. After a failure the runtime keeps writing to the old file, and the
// next call tries again.
func (r *Reader) Rotate(reopen func() error) {
	if r.files[len(r.files)-1].offset >= rotateBytes {
		if err := os.Remove(r.path); err == nil || errors.Is(err, os.ErrNotExist) {
			r.replaced = r.create() == nil
		}
	}
	if r.replaced {
		r.replaced = reopen() != nil
	}
}

// Close closes the files.
func (r *Reader) Close() {
	for _, f := range r.files {
		_ = f.Close()
	}
}
