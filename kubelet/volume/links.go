package volume

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// linkTarget is the target of the visible link for name, which is relative to the volume.
func linkTarget(name string) string {
	return strings.Repeat("../", strings.Count(name, "/")) + path.Join(dataLink, name)
}

// tidy creates the visible links of the current version in the directory sub of the volume dir, and removes other links and older
// versions. Directories and regular files stay, because [MountPoint] created them: removing one would detach the volume that a
// running container has mounted on it.
func (w *writer) tidy(dir, sub, version string) error {
	// missing starts as the names that this directory must show. One link serves a whole subdirectory, so only the first element counts.
	missing := map[string]bool{}
	for name := range w.set {
		if rest, ok := strings.CutPrefix(name, sub); ok {
			first, _, _ := strings.Cut(rest, "/")
			missing[sub+first] = true
		}
	}

	entries, err := fs.ReadDir(w.root.FS(), path.Join(dir, sub))
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := sub + e.Name()
		full := path.Join(dir, name)
		switch {
		case name == dataLink || name == version:
		case strings.HasPrefix(name, ".."): // an older version, or the remains of an interrupted write
			err = Remove(w.root, full)
		case e.IsDir():
			// A real directory takes the place of the link, so its entries need links of their own.
			err = w.tidy(dir, name+"/", version)
		case e.Type().IsRegular():
			err = w.refresh(dir, name)
		default:
			// A correct link stays, so that readers never find the file absent. A wrong one stays in missing if its name is still wanted.
			if to, _ := w.root.Readlink(full); !missing[name] || filepath.ToSlash(to) != linkTarget(name) {
				if err := w.root.Remove(full); err != nil {
					return err
				}
				continue
			}
		}
		if err != nil {
			return err
		}
		delete(missing, name)
	}

	for name := range missing {
		if err := w.root.Symlink(linkTarget(name), path.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// refresh updates, in place, a mount point that hides a file of the volume: containers that mount nothing there still read it.
func (w *writer) refresh(dir, name string) error {
	f, ok := w.set[name]
	if !ok {
		f.Mode = 0o644
	}
	if holds(w.root, dir, Files{name: f}) {
		return nil
	}
	if err := w.root.Chmod(path.Join(dir, name), 0o600); err != nil {
		return err
	}
	return w.file(dir, name, f)
}

// MountPoint creates a directory or a file at name in the volume dir, which [Write] has written, for a volume that is mounted
// inside it. The runtime cannot do that, because containers mount dir read-only. The mount point survives later calls of Write,
// unless name begins with "..data/" and so belongs to the current version.
func MountPoint(root *os.Root, dir, name string, isDir bool) error {
	parts := strings.Split(name, "/")
	for i := range parts {
		at := path.Join(parts[:i+1]...)
		if err := realize(root, dir, at, isDir || at != name); err != nil {
			return err
		}
	}
	return nil
}

// realize makes name a real directory or file. If it was a link into the current version, it keeps showing the same content.
func realize(root *os.Root, dir, name string, isDir bool) error {
	full, data := path.Join(dir, name), path.Join(dir, dataLink, name)
	info, err := root.Lstat(full)
	linked := err == nil && info.Mode()&fs.ModeSymlink != 0 && name != dataLink
	if linked {
		if err := root.Remove(full); err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !isDir {
		if linked && root.Link(data, full) == nil {
			return nil
		}
		if err := root.WriteFile(full, nil, 0o644); err != nil {
			return err
		}
		return root.Chmod(full, 0o644) // regardless of the umask
	}
	if err := MakeDir(root, full, 0o755); err != nil || !linked {
		return err
	}
	entries, _ := fs.ReadDir(root.FS(), data) // none if the directory hides a file
	for _, e := range entries {
		if err := root.Symlink(linkTarget(path.Join(name, e.Name())), path.Join(full, e.Name())); err != nil {
			return err
		}
	}
	return nil
}
