package dircache

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

const (
	markerName   = "complete"
	contentName  = "files"
	randomLength = 12
)

// directory is the path of one fill.
type directory string

func newDirectory(root, id string) directory {
	return directory(filepath.Join(root, id+"."+rand.Text()[:randomLength]))
}

func (d directory) marker() string  { return filepath.Join(string(d), markerName) }
func (d directory) content() string { return filepath.Join(string(d), contentName) }

// id returns "" for a name that is not from newDirectory.
func (d directory) id() string {
	id, random, _ := strings.Cut(filepath.Base(string(d)), ".")
	if len(id) != 2*sha256.Size || len(random) != randomLength {
		return ""
	}
	return id
}

// create keeps the directory private. Only a mount gives another user the content.
func (d directory) create() error {
	if err := files.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	return files.MkdirAllUnsynced(d.content(), 0o755) // writing the marker syncs its name
}

// complete seals the content, and then writes the marker.
func (d directory) complete(ctx context.Context) error {
	if info, err := os.Lstat(d.content()); err != nil || !info.IsDir() {
		return fmt.Errorf("%s is no longer a directory: fill it instead of replacing it", d.content())
	}
	root, err := os.OpenRoot(string(d))
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()

	err = files.Walk(root, contentName, func(name string, e fs.DirEntry, err error) error {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		switch {
		case e.IsDir(): // it stays writable, so that rm and the cleanup of a test can remove the agent's DataDir
			return cmp.Or(setMode(root, name, 0o755), files.SyncDir(root, name))
		case e.Type().IsRegular():
			return sealFile(root, name)
		}
		return nil
	})
	if err != nil {
		return err
	}

	if err := files.MarkPath(d.marker(), nil, 0o600); err != nil {
		return err
	}
	d.touch()
	return nil
}

// sealFile makes a file durable, read-only, and readable for a container with any user. It drops the setuid and setgid bits.
func sealFile(root *os.Root, name string) error {
	info, err := root.Lstat(name)
	if err != nil {
		return err
	}
	mode := fs.FileMode(0o444)
	if info.Mode()&0o111 != 0 {
		mode = 0o555
	}

	open, meanwhile := root.Open, mode
	if runtime.GOOS == "windows" { // it syncs only a file that is open for writing
		open = func(name string) (*os.File, error) { return root.OpenFile(name, os.O_WRONLY, 0) }
		meanwhile = 0o600
	}
	if err := setMode(root, name, meanwhile); err != nil {
		return err
	}
	f, err := open(name)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil || meanwhile == mode {
		return err
	}
	return setMode(root, name, mode)
}

// setMode tolerates a file system with fixed modes, such as FAT or an SMB share.
func setMode(root *os.Root, name string, mode fs.FileMode) error {
	if err := root.Chmod(name, mode); !errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// touch records a use. A failure only changes the order of evictions after a restart.
func (d directory) touch() { _ = os.Chtimes(d.marker(), time.Time{}, time.Now()) }

func (d directory) isMissing() bool {
	_, markerErr := os.Lstat(d.marker())
	_, contentErr := os.Lstat(d.content())
	return errors.Is(markerErr, fs.ErrNotExist) || errors.Is(contentErr, fs.ErrNotExist)
}

// remove needs no free space. The marker goes first, so that a power cut leaves no entry with a part of its files.
func (d directory) remove() error {
	root, err := os.OpenRoot(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err = files.Remove(d.marker()); err == nil {
		err = files.SyncDir(root, ".")
	}
	_ = root.Close() // Windows does not remove an open directory
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return files.RemoveAll(string(d))
}
