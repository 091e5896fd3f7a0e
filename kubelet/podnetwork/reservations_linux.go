package podnetwork

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// reservations is where host-local keeps a file for each address in use, with the ID of its sandbox.
const reservations = "/var/lib/cni/networks/keelson"

// releaseOrphans frees the addresses whose files a power cut has left empty. host-local finds an address by the ID in its
// file, so it would never release them.
func releaseOrphans(dir string) (err error) {
	lock, err := os.Open(filepath.Join(dir, "lock"))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // no pod has run, or those of another user have
		return nil
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	// host-local holds the lock from creating a file until it is written. If it is busy, the next pass tries again.
	if unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if _, invalid := netip.ParseAddr(entry.Name()); invalid != nil {
			continue
		}
		if info, missing := entry.Info(); missing == nil && info.Size() == 0 {
			err = errors.Join(err, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	return err
}
