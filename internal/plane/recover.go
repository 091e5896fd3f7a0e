package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// recoveringFile exists in a data directory from the first change of a recovery to its last. A control plane does not start meanwhile.
const recoveringFile = "recovering"

// Recover turns the data directory of a stopped control plane into that of a new cluster with no other member. The control plane keeps
// its name, so its configuration stays valid.
func Recover(ctx context.Context, dir string, keys store.Keyring) (backup.Info, error) {
	if dir == "" {
		return backup.Info{}, errors.New("no data directory is given: name the DataDir of the surviving control plane")
	}
	storeDir, keyFile := filepath.Join(dir, backup.StoreDir), filepath.Join(dir, backup.KeysFile)
	if entries, err := os.ReadDir(storeDir); len(entries) == 0 {
		return backup.Info{}, fmt.Errorf("%s holds no store: want the DataDir of a control plane: %w", dir, cmp.Or(err, fs.ErrNotExist))
	}
	if _, err := os.Lstat(keyFile); keys == nil && !errors.Is(err, fs.ErrNotExist) {
		keys = store.KeyFile(keyFile)
	}
	state, err := membership.Load(dir)
	if err != nil {
		return backup.Info{}, err
	}
	report, err := store.Verify(ctx, storeDir, store.FileOptions{Keys: keys})
	if err != nil {
		return backup.Info{}, err
	}
	self, err := survivor(&report, state)
	if err != nil {
		return backup.Info{}, fmt.Errorf("%s: %w", dir, err)
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return backup.Info{}, err
	}
	defer root.Close()
	if err := files.Replace(root, recoveringFile, nil, 0o600); err != nil {
		return backup.Info{}, err
	}
	options := store.RecoverOptions{FileOptions: store.FileOptions{Keys: keys}, Name: self.Name, Addr: self.Addr}
	if _, err := store.Recover(ctx, storeDir, options); err != nil {
		return backup.Info{}, err
	}
	if state != nil {
		if err := state.Recover(dir); err != nil {
			return backup.Info{}, err
		}
	}
	if err := files.Retry(func() error { return root.Remove(recoveringFile) }); err != nil {
		return backup.Info{}, err
	}
	return backup.Info{Revision: report.Contents.Revision, Keys: report.Contents.Keys}, files.SyncDir(root, ".")
}

// survivor returns the name and address under which a verified store continues, or why it cannot. Both are empty for a single
// control plane. state is nil unless membership is by token.
func survivor(report *store.Report, state *membership.State) (store.Peer, error) {
	switch {
	case report.Contents == nil && report.Err() != nil:
		return store.Peer{}, fmt.Errorf("the store is corrupt: use another member, or restore a backup: %w", report.Err())
	case report.Contents == nil:
		return store.Peer{}, fmt.Errorf("cannot decrypt the store: put the file %q back, or pass Config.Keys: %w", backup.KeysFile, store.ErrKey)
	case report.Contents.Keys == 0:
		return store.Peer{}, errors.New("this control plane has never received the cluster's data: use another member, or restore a backup")
	case state != nil && report.Name != "" && report.Name != state.Name:
		return store.Peer{}, fmt.Errorf("%s belongs to the member %q, but the store to %q", membership.File, state.Name, report.Name)
	case state != nil:
		return store.Peer{Name: state.Name, Addr: state.Address}, nil
	}
	for _, m := range report.Contents.Members {
		if m.Name == report.Name {
			return m.Peer, nil
		}
	}
	return store.Peer{Name: report.Name, Addr: report.Name}, nil // a member that was removed gets its address from Peers when it starts
}

// checkRecovered fails if a recovery of the data directory has begun and not finished.
func (c *Core) checkRecovered() error {
	if _, err := os.Lstat(filepath.Join(c.Dir, recoveringFile)); err == nil {
		return fmt.Errorf("a recovery of %s has not finished: call Recover again", c.Dir)
	}
	return nil
}
