package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// MkdirAll is [os.MkdirAll], except that the directories it creates have exactly the given mode regardless of the umask, and survive a
// power cut once it has returned.
func MkdirAll(path string, mode fs.FileMode) error { return mkdirAll(machine{}, path, mode, true) }

// MkdirAllIn is [MkdirAll] for the directory name in dir.
func MkdirAllIn(dir *os.Root, name string, mode fs.FileMode) error {
	return mkdirAll(dir, name, mode, true)
}

// MkdirAllUnsynced is [MkdirAll] for directories that their owner creates again after a power cut. It does not wait for the disk.
func MkdirAllUnsynced(path string, mode fs.FileMode) error {
	return mkdirAll(machine{}, path, mode, false)
}

// MkdirAllUnsyncedIn is [MkdirAllUnsynced] for the directory name in dir.
func MkdirAllUnsyncedIn(dir *os.Root, name string, mode fs.FileMode) error {
	return mkdirAll(dir, name, mode, false)
}

// tree is an [os.Root], or the whole file system.
type tree interface {
	Stat(name string) (fs.FileInfo, error)
	Open(name string) (*os.File, error)
	MkdirAll(name string, mode fs.FileMode) error
	OpenRoot(name string) (*os.Root, error)
}

type machine struct{}

func (machine) Stat(name string) (fs.FileInfo, error)        { return os.Stat(name) }
func (machine) Open(name string) (*os.File, error)           { return os.Open(name) }
func (machine) MkdirAll(name string, mode fs.FileMode) error { return os.MkdirAll(name, mode) }
func (machine) OpenRoot(name string) (*os.Root, error)       { return os.OpenRoot(name) }

func mkdirAll(t tree, path string, mode fs.FileMode, sync bool) error {
	var missing []string // outermost first
	for at := filepath.Clean(path); at != filepath.Dir(at); at = filepath.Dir(at) {
		if _, err := t.Stat(at); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = slices.Insert(missing, 0, at)
	}
	if err := precreateDirs(t, missing, mode); err != nil {
		return err
	}
	if err := t.MkdirAll(path, mode); err != nil || len(missing) == 0 {
		return err
	}
	if mode&0o077 != 0 && runtime.GOOS != "windows" {
		// Some file systems, such as FAT and SMB shares, have fixed modes.
		if err := undoUmask(t, missing, mode); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	if !sync {
		return nil
	}
	for _, dir := range missing {
		if err := syncDir(t.Open, filepath.Dir(dir)); err != nil {
			return err
		}
	}
	return nil
}

// undoUmask adds the bits of mode that a chain of new directories lacks, and keeps the setgid bit that they inherited. It follows no
// link: a pod that can write to the parent may have replaced a directory by one.
func undoUmask(t tree, chain []string, mode fs.FileMode) error {
	parent, err := t.OpenRoot(filepath.Dir(chain[0]))
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	name := filepath.Base(chain[0])
	entry, err := parent.Lstat(name)
	if err != nil {
		return err
	}
	dir, err := parent.OpenRoot(name)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	if opened, err := dir.Stat("."); err != nil || !os.SameFile(entry, opened) {
		return err
	}
	if entry.Mode()&mode != mode {
		if err := dir.Chmod(".", entry.Mode()|mode); err != nil {
			return err
		}
	}
	if len(chain) == 1 {
		return nil
	}
	rest := slices.Clone(chain[1:])
	rest[0] = filepath.Base(rest[0])
	return undoUmask(dir, rest, mode)
}
