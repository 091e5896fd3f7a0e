//go:build linux || darwin

package dataarchive

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// attributeStore has the extended attributes of one entry.
type attributeStore interface {
	list(buffer []byte) (int, error)
	get(name string, buffer []byte) (int, error)
	set(name string, value []byte) error
}

// openEntry is the descriptor of a file or a directory.
type openEntry int

func (e openEntry) list(buffer []byte) (int, error) { return unix.Flistxattr(int(e), buffer) }

func (e openEntry) get(name string, buffer []byte) (int, error) {
	return unix.Fgetxattr(int(e), name, buffer)
}

func (e openEntry) set(name string, value []byte) error {
	return unix.Fsetxattr(int(e), name, value, 0)
}

// namedEntry is the path of a symbolic link or a pipe, which is neither opened nor followed. See nameEntry.
type namedEntry string

func (e namedEntry) list(buffer []byte) (int, error) {
	n, err := unix.Llistxattr(string(e), buffer)
	if errors.Is(err, unix.EPERM) { // on macOS, this type of file can have none
		return 0, nil
	} else if err != nil {
		return 0, fmt.Errorf("%.100s: %w", e, err)
	}
	return n, nil
}

func (e namedEntry) get(name string, buffer []byte) (int, error) {
	return unix.Lgetxattr(string(e), name, buffer)
}

func (e namedEntry) set(name string, value []byte) error {
	return unix.Lsetxattr(string(e), name, value, 0)
}

// readAttributes returns the extended attributes of an entry as pax records. It overwrites buffer.
func readAttributes(from attributeStore, buffer []byte) (map[string]string, error) {
	records := map[string]string{}
	n, err := from.list(nil) // most have none, and the kernel would allocate the buffer's full size
	if err == nil && n > 0 {
		n, err = from.list(buffer)
	}
	if errors.Is(err, unix.ENOTSUP) {
		return records, nil
	} else if err != nil {
		return nil, fmt.Errorf("list its extended attributes: %w", err)
	}
	for name := range strings.SplitSeq(string(buffer[:n]), "\x00") {
		if name == "" || name == machineLabel {
			continue
		}
		if strings.Contains(name, "=") {
			return nil, fmt.Errorf("a tar file cannot hold the extended attribute %q: remove it", name)
		}
		if n, err = from.get(name, buffer); err != nil {
			return nil, fmt.Errorf("read its extended attribute %q: %w", name, err)
		}
		records[attributePrefix+name] = string(buffer[:n])
	}
	return records, nil
}
