package volumemount

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// Mount mounts an empty file system, such as tmpfs, on dir and deletes the directory's previous contents. It does
// nothing if a file system is already mounted there.
func Mount(root *os.Root, dir, kind, options string) error {
	inside, err := root.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = inside.Close() }()
	f, err := inside.Open(".")
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	here, err := f.Stat()
	if err != nil {
		return err
	}
	above, err := root.Stat(path.Dir(dir))
	if err != nil || mounted(here, above) {
		return err
	}
	if err := visible(root.Name()); err != nil {
		return &fs.PathError{Op: "mount " + kind, Path: dir, Err: err}
	}
	// The descriptor refers to the directory that was opened, even if its path now leads elsewhere.
	if err := unix.Mount(kind, descriptor(f), kind, 0, options); err != nil {
		return &fs.PathError{Op: "mount " + kind, Path: dir, Err: err}
	}
	below, err := f.ReadDir(-1) // the descriptor still refers to the directory below the mount
	errs := []error{err}
	for _, e := range below {
		errs = append(errs, volume.Remove(inside, e.Name()))
	}
	return errors.Join(errs...)
}

func descriptor(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// mounted reports whether a directory is on a different file system from its parent.
func mounted(dir, above fs.FileInfo) bool {
	a, ok := dir.Sys().(*syscall.Stat_t)
	b, ok2 := above.Sys().(*syscall.Stat_t)
	return ok && ok2 && a.Dev != b.Dev
}

// Bind bind-mounts the file or directory name, from the volume inside, on the path at under root, where a pod cannot
// replace it. Any previous mount on that path is removed. The name must not contain symbolic links: if Bind encounters
// one, for example because a process in the pod has just created it, it returns an error.
func Bind(inside *os.Root, name string, root *os.Root, at string) error {
	f, err := openPlain(inside, name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := visible(root.Name()); err != nil {
		return &fs.PathError{Op: "bind", Path: name, Err: err}
	}
	target := filepath.Join(root.Name(), filepath.FromSlash(at))
	if err := Unmount(target); err != nil {
		return err
	}
	if err := root.Remove(at); err != nil && !errors.Is(err, fs.ErrNotExist) { // it may have been a file and be a directory now
		return err
	}
	if info.IsDir() {
		err = files.MkdirAllUnsyncedIn(root, at, 0o755)
	} else if err = files.MkdirAllUnsyncedIn(root, path.Dir(at), 0o755); err == nil {
		err = root.WriteFile(at, nil, 0o600)
	}
	if err != nil {
		return err
	}
	if err := unix.Mount(descriptor(f), target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return &fs.PathError{Op: "bind", Path: name, Err: err}
	}
	return nil
}

// openPlain opens a file of any type, without following links and without reading it.
func openPlain(root *os.Root, name string) (*os.File, error) {
	f, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	for part := range strings.SplitSeq(name, "/") {
		fd, err := -1, error(unix.EINVAL)
		if part != ".." && part != "" {
			fd, err = unix.Openat(int(f.Fd()), part, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		}
		_ = f.Close()
		if err != nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: err}
		}
		f = os.NewFile(uintptr(fd), name)
	}
	info, err := f.Stat()
	if err == nil && info.Mode()&fs.ModeSymlink != 0 {
		err = &fs.PathError{Op: "open", Path: name, Err: unix.ELOOP}
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// Unmount unmounts everything at or below the given path. The contents of file systems created by [Mount] are lost; the
// sources of mounts created by [Bind] are not affected.
func Unmount(at string) error {
	at, err := realPath(at)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	points, err := mountPoints()
	if err != nil {
		return err
	}
	var done []string
	for _, p := range points {
		if !within(p.at, at) || slices.ContainsFunc(done, func(d string) bool { return p.at != d && within(p.at, d) }) {
			continue // it was unmounted with its parent
		}
		// Otherwise the unmount would propagate to the volume itself.
		if err = unix.Mount("", p.at, "", unix.MS_PRIVATE|unix.MS_REC, ""); err == nil {
			err = unix.Unmount(p.at, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		}
		if err != nil {
			return &fs.PathError{Op: "unmount", Path: p.at, Err: err}
		}
		done = append(done, p.at)
	}
	return nil
}

// realPath returns a path as the mount table shows it. If the last element is a link, it is not followed.
func realPath(at string) (string, error) {
	dir, err := filepath.EvalSymlinks(filepath.Dir(at))
	return filepath.Join(dir, filepath.Base(at)), err
}

func within(at, dir string) bool {
	return at == dir || strings.HasPrefix(at, strings.TrimSuffix(dir, "/")+"/")
}

// Mounted reports whether the given path is a mount point. A symbolic link also counts, because volumes are linked
// instead of mounted when the process is not allowed to mount.
func Mounted(at string) (bool, error) {
	info, err := os.Lstat(at)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil || info.Mode()&fs.ModeSymlink != 0 {
		return err == nil, err
	}
	if at, err = realPath(at); err != nil {
		return false, err
	}
	points, err := mountPoints()
	return slices.ContainsFunc(points, func(p mountPoint) bool { return p.at == at }), err
}
