package volume

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
)

// dataLink is the link to the current set of files; upstream's name, which some programs watch.
const dataLink = "..data"

// repairSuffix gives a set of files a second directory name, so that a damaged copy is replaced as atomically as an old one.
const repairSuffix = "-repaired"

// File is one file's content and permission bits.
type File struct {
	Data []byte
	Mode fs.FileMode
}

// Files maps slash-separated paths, relative to the volume, to files.
type Files map[string]File

// Check tells whether name may be a file's path in a volume: relative, clean, no element "..", the first element not
// beginning with "..".
func Check(name string) error {
	if !fs.ValidPath(name) || name == "." || strings.HasPrefix(name, "..") || strings.ContainsRune(name, 0) {
		return fmt.Errorf("volume path %q: want a relative path without .. that does not begin with ..", name)
	}
	return nil
}

// Write makes dir hold exactly the files of set and reports whether that changed anything. dir is made when missing.
func Write(root *os.Root, dir string, set Files) (bool, error) {
	return WriteFor(root, dir, set, -1)
}

// WriteFor is Write with files that belong to a group, which may read them. A negative group leaves them to the writer's.
func WriteFor(root *os.Root, dir string, set Files, group int) (bool, error) {
	return WriteOwned(root, dir, set, group, nil)
}

// WriteOwned is WriteFor with user IDs for some of the files, by name.
func WriteOwned(root *os.Root, dir string, set Files, group int, owners map[string]int) (bool, error) {
	w := &writer{root, set, group, owners}
	for name := range set {
		if err := Check(name); err != nil {
			return false, err
		}
	}
	if err := MakeDir(root, dir, 0o755); err != nil {
		return false, err
	}
	version := "..v" + fingerprint(set, owners)
	if group >= 0 {
		version += "-" + strconv.Itoa(group)
	}
	current, err := root.Readlink(path.Join(dir, dataLink))
	if err == nil && strings.TrimSuffix(current, repairSuffix) == version {
		if holds(root, path.Join(dir, current), set) {
			return false, w.tidy(dir, "", current)
		}
		if current == version {
			version += repairSuffix
		}
	}
	if err := w.fill(path.Join(dir, version)); err != nil {
		return false, err
	}
	temporary := path.Join(dir, "..data_next")
	if err := Remove(root, temporary); err != nil {
		return false, err
	}
	if err := root.Symlink(version, temporary); err != nil {
		return false, err
	}
	if err := root.Rename(temporary, path.Join(dir, dataLink)); err != nil {
		return false, err
	}
	return true, w.tidy(dir, "", version)
}

// fingerprint names a set of files by their content.
func fingerprint(set Files, owners map[string]int) string {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(set)) {
		f := set[name]
		fmt.Fprintf(h, "%q %o %d\n", name, f.Mode, len(f.Data))
		h.Write(f.Data)
		if user, ok := owners[name]; ok {
			fmt.Fprintf(h, "user %d\n", user)
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:12])
}

// holds reports whether dir has the content of set. The files are not synced, so a power cut can empty them while the name of
// their directory survives.
func holds(root *os.Root, dir string, set Files) bool {
	for name, f := range set {
		full := path.Join(dir, name)
		if info, err := root.Lstat(full); err != nil || !info.Mode().IsRegular() || info.Size() != int64(len(f.Data)) {
			return false
		}
		data, err := root.ReadFile(full)
		if errors.Is(err, fs.ErrPermission) && f.Mode&0o400 == 0 {
			continue // the requested mode keeps even the owner from reading it
		}
		if err != nil || !bytes.Equal(data, f.Data) {
			return false
		}
	}
	return true
}

// writer writes one set of files.
type writer struct {
	root   *os.Root
	set    Files
	group  int
	owners map[string]int
}

// fill writes files into a fresh directory; what a crash left there goes first.
func (w *writer) fill(dir string) error {
	if err := Remove(w.root, dir); err != nil {
		return err
	}
	if err := MakeDir(w.root, dir, 0o755); err != nil {
		return err
	}
	for name, f := range w.set {
		if err := MakeDir(w.root, path.Join(dir, path.Dir(name)), 0o755); err != nil {
			return err
		}
		if err := w.file(dir, name, f); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) file(dir, name string, f File) error {
	full := path.Join(dir, name)
	if err := w.root.WriteFile(full, f.Data, 0o600); err != nil {
		return err
	}
	user, owned := w.owners[name]
	if !owned {
		user = -1
	}
	if owned || w.group >= 0 {
		if err := w.root.Lchown(full, user, max(w.group, -1)); err != nil {
			return err
		}
	}
	mode := f.Mode.Perm()
	if w.group >= 0 {
		mode |= 0o440
	}
	return w.root.Chmod(full, mode)
}

// MakeDir makes dir and its parents; dir itself gets exactly the permission bits of mode, whatever the umask. What exists
// keeps its own.
func MakeDir(root *os.Root, dir string, mode fs.FileMode) error {
	if info, err := root.Lstat(dir); err == nil && info.IsDir() {
		return nil
	}
	if err := files.MkdirAllUnsyncedIn(root, dir, 0o755); err != nil {
		return err
	}
	return root.Chmod(dir, mode)
}

// Remove removes what is at name with all that is in it, directories included that a program made read-only. It is no error if nothing is there.
// It never enters a mount point: that is left in place and named in the error.
func Remove(root *os.Root, name string) error { return files.RemoveAllIn(root, name) }

// Size is how many bytes of the disk a directory and all that is in it take, as far as it may be read.
func Size(root *os.Root, dir string) (int64, error) {
	var total int64
	err := files.Walk(root, dir, func(_ string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // removed meanwhile, or a program's own
			return nil
		} else if err != nil {
			return err
		}
		if info, err := d.Info(); err == nil {
			total += blocksOf(info)
		}
		return nil
	})
	return total, err
}
