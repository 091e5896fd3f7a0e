package csitest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// mount exposes a volume's data at a path, with a link if the process may not mount. In that case an existing directory, such as a staging
// directory, stays empty.
func (n *Node) mount(data, at string, readOnly bool) error {
	info, err := os.Stat(data)
	if err != nil {
		return err
	}
	_, err = os.Lstat(at)
	there := err == nil
	if !n.storage.config.Links {
		if !there && info.IsDir() {
			err = os.Mkdir(at, 0o750)
		} else if !there {
			err = os.WriteFile(at, nil, 0o600)
		}
		if err != nil {
			return err
		}
		if err = bind(data, at, readOnly); err == nil || (!errors.Is(err, fs.ErrPermission) && !errors.Is(err, errors.ErrUnsupported)) {
			return err
		}
		if !there {
			if err := os.Remove(at); err != nil {
				return err
			}
		}
	}
	if there {
		return nil
	}
	return os.Symlink(data, at)
}

// giveTo changes the group of a volume, as a driver with VOLUME_MOUNT_GROUP does.
func giveTo(dir, group string) error {
	id, err := strconv.Atoi(group)
	if err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, -1, id)
	})
}
