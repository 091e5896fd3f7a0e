//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// spaceInterval is how much is written between two calls of Target.Fits.
	spaceInterval = 4 << 20

	// entryCost is how much an entry counts toward spaceInterval, so that inodes are checked too.
	entryCost = 32 << 10

	// writebackSize is a multiple of bufferSize. After each such part of a file, the disk is told to write it.
	writebackSize = 8 << 20
)

// tree is the directory that is being filled. It opens one name at a time and follows no link, so no entry leads outside.
//
// The directories that lead to the latest entry are open, and writable. Each gets its metadata when it is left. If a directory is entered
// again, its metadata is read back, so entries can come in any order, and none is remembered.
type tree struct {
	target Target
	origin origin          // zero unless the stream has one
	open   []openDirectory // the parent of Target.Dir, Target.Dir, and those below it
	buffer []byte
	room   int64 // the bytes that may be written before the next call of Target.Fits
}

type openDirectory struct {
	name     string
	fd       int
	metadata *tar.Header
}

func openTree(target Target) (*tree, error) {
	parent, err := unix.Open(filepath.Dir(target.Dir), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open the parent of %s: %w", target.Dir, err)
	}
	t := &tree{target: target, open: []openDirectory{{fd: parent}}, buffer: make([]byte, bufferSize)}
	if err := t.enter(filepath.Base(target.Dir)); err != nil {
		t.close()
		return nil, fmt.Errorf("open %s: %w", target.Dir, err)
	}
	if err := removeACLs(t.current().fd); err != nil {
		t.close()
		return nil, fmt.Errorf("remove the ACLs that %s has inherited: %w", target.Dir, err)
	}
	return t, nil
}

func (t *tree) close() {
	for _, dir := range t.open {
		_ = unix.Close(dir.fd)
	}
}

func (t *tree) finish() error { return t.leaveAllBut(1) }

func (t *tree) current() *openDirectory { return &t.open[len(t.open)-1] }

// splitName returns the names that lead from the top to an entry.
func splitName(name string) ([]string, error) {
	names := slices.DeleteFunc(strings.Split(name, "/"), func(name string) bool { return name == "" || name == "." })
	if len(name) > maxPath {
		return nil, fmt.Errorf("the path has %d bytes, want at most %d", len(name), maxPath)
	}
	if strings.HasPrefix(name, "/") || slices.Contains(names, "..") {
		return nil, errors.New(`it points outside the directory: want a relative path without ".."`)
	}
	return names, nil
}

// add creates an entry. content is its reader, and stream is the source of that reader.
func (t *tree) add(ctx context.Context, h *tar.Header, content, stream io.Reader) error {
	names, err := splitName(h.Name)
	if err != nil {
		return err
	}
	if h.Typeflag == tar.TypeDir {
		if err := t.moveTo(names); err != nil {
			return err
		}
		t.current().metadata = h
		return nil
	}
	if len(names) == 0 {
		return errors.New("it replaces the directory itself")
	}
	if err := cmp.Or(t.reserve(entryCost), t.moveTo(names[:len(names)-1])); err != nil {
		return err
	}
	dir, name := t.current().fd, names[len(names)-1]
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		return t.addFile(ctx, name, h, content, stream)
	case tar.TypeLink:
		return t.addHardLink(names, h.Linkname)
	case tar.TypeSymlink:
		err = t.create(name, func() error { return unix.Symlinkat(h.Linkname, dir, name) })
	case tar.TypeFifo:
		err = t.create(name, func() error { return makePipe(dir, name) })
	default:
		err = fmt.Errorf("it has the type %q, want a file, directory, link or pipe: devices are not imported", h.Typeflag)
	}
	if err != nil {
		return err
	}
	return setMetadata(dir, name, nameEntry(dir, name, filepath.Join(t.target.Dir, h.Name)), t.origin.mapOwner(h))
}

// reserve fails unless the disk has space for more bytes.
func (t *tree) reserve(bytes int64) error {
	if t.room -= bytes; t.room >= 0 || t.target.Fits == nil {
		return nil
	}
	t.room = spaceInterval
	return t.target.Fits(bytes)
}

// create calls a function that creates an entry of the current directory. As with tar, the entry replaces an earlier one, unless that is a
// directory.
func (t *tree) create(name string, create func() error) error {
	if err := create(); !errors.Is(err, unix.EEXIST) {
		return err
	}
	if err := unix.Unlinkat(t.current().fd, name, 0); err != nil {
		return fmt.Errorf("cannot replace the earlier entry with that name: %w", err)
	}
	return create()
}

// moveTo makes a directory the current one, and creates missing directories.
func (t *tree) moveTo(names []string) error {
	common := 0
	for common < min(len(names), len(t.open)-2) && t.open[common+2].name == names[common] {
		common++
	}
	if err := t.leaveAllBut(common + 2); err != nil {
		return err
	}
	for _, name := range names[common:] {
		if err := t.reserve(entryCost); err != nil {
			return err
		}
		if err := unix.Mkdirat(t.current().fd, name, 0o755); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		if err := t.enter(name); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) enter(name string) error {
	parent := t.current().fd
	stat, err := statAt(parent, name)
	if err != nil {
		return err
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR {
		return fmt.Errorf("it could point outside the directory, since %q is a link or a file", name)
	}
	if stat.Mode&0o700 != 0o700 {
		if err := unix.Fchmodat(parent, name, 0o700, 0); err != nil {
			return err
		}
	}
	fd, err := openAt(parent, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err == nil {
		t.open = append(t.open, openDirectory{name: name, fd: fd, metadata: headerOf(stat)})
	}
	return err
}

func (t *tree) leaveAllBut(count int) error {
	for len(t.open) > count {
		dir := *t.current()
		t.open = t.open[:len(t.open)-1]
		err := setMetadata(t.current().fd, dir.name, openEntry(dir.fd), t.origin.mapOwner(dir.metadata))
		_ = unix.Close(dir.fd)
		if err != nil {
			return fmt.Errorf("the directory %.300q: %w", cmp.Or(dir.metadata.Name, dir.name), err)
		}
	}
	return nil
}

func (t *tree) addHardLink(names []string, target string) error {
	path, err := splitName(target)
	if err != nil {
		return fmt.Errorf("its target %.300q: %w", target, err)
	}
	top, to, name := t.open[1].fd, t.current().fd, names[len(names)-1]
	from, err := openAt(top, ".", unix.O_RDONLY|unix.O_DIRECTORY)
	for i := 0; err == nil && i < len(path)-1; i++ {
		parent := from
		from, err = openAt(parent, path[i], unix.O_RDONLY|unix.O_DIRECTORY)
		_ = unix.Close(parent)
	}
	if err == nil {
		defer func() { _ = unix.Close(from) }()
		switch {
		case len(path) == 0:
			err = syscall.EISDIR
		case slices.Equal(path, names): // tar was given the file twice
			_, err = statAt(to, name)
		default:
			err = t.create(name, func() error { return unix.Linkat(from, path[len(path)-1], to, name, 0) })
		}
	}
	if err != nil {
		return fmt.Errorf("cannot link it to %.300q, which must be an earlier file and not point outside the directory: %w", target, err)
	}
	return nil
}

func (t *tree) addFile(ctx context.Context, name string, h *tar.Header, content, stream io.Reader) (err error) {
	extents := []extent{{length: h.Size}}
	sparse := h.Typeflag == tar.TypeGNUSparse || h.PAXRecords["GNU.sparse.major"] != ""
	if text := h.PAXRecords[sparseMapKey]; text != "" && h.PAXRecords["GNU.sparse.major"] != "1" {
		if extents, err = parseExtents(text, h.Size); err != nil {
			return err
		}
		sparse, content = true, stream
	}
	if !sparse && h.Size > spaceInterval && t.target.Fits != nil { // fail before it has been sent
		if err := t.target.Fits(h.Size); err != nil {
			return err
		}
	}
	dir, fd := t.current().fd, -1
	err = t.create(name, func() (err error) {
		fd, err = openAt(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
		return err
	})
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), name)
	defer func() { err = cmp.Or(err, file.Close()) }()
	if sparse {
		if err := file.Truncate(h.Size); err != nil {
			return err
		}
	}
	for _, e := range extents {
		if err := t.fill(ctx, file, e, content, sparse); err != nil {
			return err
		}
	}
	return setMetadata(dir, name, openEntry(fd), t.origin.mapOwner(h))
}

func (t *tree) fill(ctx context.Context, file *os.File, e extent, content io.Reader, sparse bool) error {
	for at := e.offset; at < e.end(); at += bufferSize {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		data := t.buffer[:min(bufferSize, e.end()-at)]
		n, err := io.ReadFull(content, data)
		if err == nil && sparse {
			n, err = writeAroundZeros(file, data, at)
		} else if err == nil {
			n, err = file.WriteAt(data, at)
		}
		if err == nil {
			err = t.reserve(int64(n))
		}
		if err != nil {
			return err
		}
		if end := at + bufferSize; (end-e.offset)%writebackSize == 0 {
			startWriteback(int(file.Fd()), extent{offset: end - writebackSize, length: writebackSize})
		}
	}
	return nil
}
