//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/files"
)

var errChanged = errors.New("it has changed while it was read: stop whatever else uses the directory")

// Write writes a directory as a stream. After an error, the stream has no end, and Extract rejects it.
func Write(ctx context.Context, to io.Writer, source Source) error {
	fd, err := unix.Open(source.Dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", source.Dir, err)
	}
	defer func() { _ = unix.Close(fd) }()
	stat, err := statAt(fd, ".")
	if err != nil {
		return fmt.Errorf("open %s: %w", source.Dir, err)
	}
	digest := newDigest()
	w := &writer{
		source: source, out: bufio.NewWriterSize(io.MultiWriter(digest, to), bufferSize),
		buffer: make([]byte, bufferSize), links: map[inode]*linkedFile{},
	}
	if err := w.writeTree(ctx, fd, ".", "."); err != nil {
		return err
	}
	if err := w.out.Flush(); err != nil {
		return err
	}
	end := headerOf(stat)
	end.Typeflag, end.Name = tar.TypeDir, "./"
	end.PAXRecords = map[string]string{commentKey: endComment(w.entries, digest.Sum(nil))}
	if err := w.writeHeader(end, nil); err != nil {
		return err
	}
	_, _ = w.out.Write(make([]byte, 2*blockSize)) // Flush returns the error
	return w.out.Flush()
}

type writer struct {
	source  Source
	out     *bufio.Writer
	buffer  []byte
	entries int64
	links   map[inode]*linkedFile
}

type inode struct{ device, number uint64 }

// linkedFile was written under one name, and has others that are yet to be seen.
type linkedFile struct {
	path   string
	unseen uint64
}

// writeTree writes the entry name of a directory, and everything below it. path is its name in the stream.
func (w *writer) writeTree(ctx context.Context, parent int, name, path string) error {
	dir, err := w.writeEntry(ctx, parent, name, path)
	if w.source.Progress != nil {
		w.source.Progress(w.entries)
	}
	if dir == nil {
		return entryError(path, err)
	}
	defer func() { _ = dir.Close() }()
	for fd := int(dir.Fd()); ; {
		names, err := dir.Readdirnames(256)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return entryError(path, err)
		}
		for _, name := range names {
			if err := w.writeTree(ctx, fd, name, path+"/"+name); err != nil {
				return err
			}
		}
	}
}

// writeEntry writes one entry. If it is a directory, it returns it open.
func (w *writer) writeEntry(ctx context.Context, parent int, name, path string) (*os.File, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if len(path) >= maxPath {
		return nil, fmt.Errorf("its path has %d bytes, want less than %d", len(path), maxPath)
	}
	stat, err := statAt(parent, name)
	if err != nil {
		return nil, err
	}
	h := headerOf(stat)
	h.Name = path
	switch kind := stat.Mode & unix.S_IFMT; {
	case kind == unix.S_IFDIR:
		return w.writeDirectory(parent, name, h)
	case kind == unix.S_IFSOCK:
		if w.source.Skipped != nil {
			w.source.Skipped(path)
		}
		return nil, nil
	case w.linkToEarlier(stat, h):
		return nil, w.writeHeader(h, nil)
	case kind == unix.S_IFREG:
		return nil, w.writeFile(ctx, parent, name, h, stat.Size)
	case kind == unix.S_IFLNK:
		n, err := unix.Readlinkat(parent, name, w.buffer)
		if err != nil {
			return nil, err
		}
		h.Typeflag, h.Linkname = tar.TypeSymlink, string(w.buffer[:n])
	case kind == unix.S_IFIFO:
		h.Typeflag = tar.TypeFifo
	default:
		return nil, errors.New("it is a device, which no agent imports: remove it")
	}
	if h.PAXRecords, err = readAttributes(nameEntry(parent, name, filepath.Join(w.source.Dir, path)), w.buffer); err != nil {
		return nil, err
	}
	return nil, w.writeHeader(h, nil)
}

// linkToEarlier makes h a hard link if its file has been written under another name.
func (w *writer) linkToEarlier(stat *unix.Stat_t, h *tar.Header) bool {
	if stat.Nlink < 2 {
		return false
	}
	id := inode{device: uint64(stat.Dev), number: stat.Ino} //nolint:unconvert // the type depends on the system
	earlier := w.links[id]
	if earlier == nil {
		w.links[id] = &linkedFile{path: h.Name, unseen: uint64(stat.Nlink) - 1} //nolint:unconvert // likewise
		return false
	}
	if earlier.unseen--; earlier.unseen == 0 {
		delete(w.links, id)
	}
	h.Typeflag, h.Linkname = tar.TypeLink, earlier.path
	return true
}

func (w *writer) writeDirectory(parent int, name string, h *tar.Header) (*os.File, error) {
	fd, err := openAt(parent, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	if name != "." && isMountPoint(fd) { // a copy would turn shared files into separate ones
		_ = unix.Close(fd)
		return nil, files.ErrMountPoint
	}
	h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
	if h.PAXRecords, err = readAttributes(openEntry(fd), w.buffer); err == nil {
		if w.entries == 0 && w.source.New {
			h.PAXRecords[commentKey] = newStartComment
		} else if w.entries == 0 {
			h.PAXRecords[commentKey] = startComment
		}
		err = w.writeHeader(h, nil)
	}
	if err == nil && w.entries == 1 {
		_, err = w.out.Write(appendOrigin(w.buffer[:0], w.source.Owner))
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (w *writer) writeFile(ctx context.Context, parent int, name string, h *tar.Header, size int64) error {
	fd, err := openAt(parent, name, unix.O_RDONLY|unix.O_NONBLOCK) // in case it has become a pipe
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	h.Typeflag, h.Size = tar.TypeReg, size
	if h.PAXRecords, err = readAttributes(openEntry(fd), w.buffer); err != nil {
		return err
	}
	extents, err := findExtents(fd, size)
	if err != nil {
		return err
	}
	if err := w.writeHeader(h, extents); err != nil {
		return err
	}
	if extents == nil {
		extents = []extent{{length: size}}
	}
	for _, e := range extents {
		if err := w.writeExtent(ctx, fd, e); err != nil {
			return err
		}
	}
	var after unix.Stat_t
	if err := unix.Fstat(fd, &after); err != nil {
		return err
	}
	if after.Size != size || !headerOf(&after).ModTime.Equal(h.ModTime) {
		return errChanged
	}
	_, err = w.out.Write(make([]byte, padding(storedSize(extents))))
	return err
}

func (w *writer) writeExtent(ctx context.Context, fd int, e extent) error {
	for at := e.offset; at < e.end(); {
		if w.out.Available() == 0 {
			if err := w.out.Flush(); err != nil {
				return err
			}
		}
		space := w.out.AvailableBuffer() // this saves a copy
		space = space[:min(int64(cap(space)), e.end()-at)]
		n, err := unix.Pread(fd, space, at)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return err
		case n == 0:
			return errChanged
		}
		if _, err := w.out.Write(space[:n]); err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}

func (w *writer) writeHeader(h *tar.Header, extents []extent) error {
	blocks, err := appendHeader(w.buffer[:0], h, extents)
	if err == nil {
		w.entries++
		_, err = w.out.Write(blocks)
	}
	return err
}
