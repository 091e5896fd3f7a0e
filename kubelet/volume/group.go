package volume

import (
	"errors"
	"io/fs"
	"os"

	"github.com/keelson-dev/keelson/internal/files"
)

// The permissions of a group on a volume that it owns. New files in a directory with the set-group-ID bit belong to the directory's group.
const (
	groupFile = fs.FileMode(0o660)
	groupDir  = fs.FileMode(0o770)
)

// SetGroup applies an fsGroup: it recursively changes the group of dir and grants that group read and write access. If
// onMismatch is true, SetGroup does nothing when dir itself already has the right group and permissions (the
// OnRootMismatch policy). It changes dir last, so that an interrupted call is not mistaken for a completed one.
func SetGroup(root *os.Root, dir string, group int, onMismatch bool) error {
	inside, err := root.OpenRoot(dir) // links cannot lead outside
	if err != nil {
		return err
	}
	defer func() { _ = inside.Close() }()
	top, err := inside.Stat(".")
	if err != nil {
		return err
	}
	alreadySet := onMismatch && groupOf(top) == group && top.Mode()&fs.ModeSetgid != 0 && top.Mode()&groupDir == groupDir
	if alreadySet {
		return nil
	}
	err = files.Walk(inside, ".", func(name string, d fs.DirEntry, err error) error {
		if name == "." {
			return err
		}
		if err == nil {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				err = setGroup(inside, name, group, info.Mode())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // another pod may be removing files
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return setGroup(inside, ".", group, top.Mode())
}

func setGroup(root *os.Root, name string, group int, mode fs.FileMode) error {
	if err := root.Lchown(name, -1, group); err != nil {
		return err
	}
	switch {
	case mode.IsDir():
		return root.Chmod(name, mode|groupDir|fs.ModeSetgid)
	case mode.IsRegular():
		return root.Chmod(name, mode|groupFile)
	}
	return nil
}
