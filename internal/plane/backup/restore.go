package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/store"
)

// The entries of a data directory.
const (
	StoreDir = "store"
	KeysFile = "keys"
	// InitializedFile distinguishes a store that was lost from one that is yet to be created.
	InitializedFile = "initialized"
	// RestoringDir holds a restore until it is complete. A control plane must not start while it exists and StoreDir does not.
	RestoringDir = "restoring"
)

// Restore fills a data directory from a backup. The store is encrypted with keys or, if keys is nil, with a new key file. After an error,
// the directory is unchanged.
func Restore(ctx context.Context, r io.Reader, dir string, keys store.Keyring, o Options) (Info, error) {
	return restore(ctx, r, dir, keys, o, func(s *store.Store, cluster string) error {
		_, err := extendLineage(ctx, s, cluster)
		return err
	})
}

// restore is like Restore, and passes finish to read.
func restore(
	ctx context.Context, r io.Reader, dir string, keys store.Keyring, o Options, finish func(s *store.Store, cluster string) error,
) (_ Info, err error) {
	if dir == "" {
		return Info{}, errors.New("no data directory is given: name the directory to restore into")
	}
	entries, err := os.ReadDir(dir)
	existed := !errors.Is(err, fs.ErrNotExist)
	if err != nil && existed {
		return Info{}, err
	}
	if err := requireEmpty(dir, entries); err != nil {
		return Info{}, err
	}
	staging := filepath.Join(dir, RestoringDir)
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return Info{}, err
	}
	if err := os.Mkdir(staging, 0o700); err != nil { // only one restore succeeds here
		return Info{}, err
	}
	defer func() {
		if err != nil {
			for _, name := range []string{StoreDir, KeysFile, InitializedFile, RestoringDir} {
				err = errors.Join(err, files.RemoveAll(filepath.Join(dir, name)))
			}
			if !existed {
				_ = os.Remove(dir) // best effort: it is empty
			}
		}
	}()
	info, err := read(ctx, r, o, func(snapshot io.Reader) (*store.Store, error) {
		cfg := store.Config{Dir: filepath.Join(staging, StoreDir), Keys: keys, Restore: snapshot, QuotaBytes: -1} // as in a control plane
		if keys != nil {
			return store.Open(ctx, cfg)
		}
		return clusterpki.OpenStore(ctx, cfg, filepath.Join(dir, KeysFile))
	}, finish)
	if err != nil {
		return Info{}, err
	}
	return info, publish(dir)
}

// requireEmpty rejects any part of a control plane's state. Other entries stay: the directory of nodes, which holds their volumes, and
// the files that a server's flags may name, such as an audit log, a kubeconfig, a passphrase or the backups themselves.
func requireEmpty(dir string, entries []fs.DirEntry) error {
	named := func(name string) func(fs.DirEntry) bool {
		return func(e fs.DirEntry) bool { return e.Name() == name }
	}
	if slices.ContainsFunc(entries, named(RestoringDir)) && !slices.ContainsFunc(entries, named(StoreDir)) {
		return fmt.Errorf("%s holds a restore that is running or was interrupted: if none is running, remove %s and %s from it: %w", dir, RestoringDir, KeysFile, fs.ErrExist)
	}
	state := []string{StoreDir, KeysFile, InitializedFile, "pki", "member.json", "recovering", "network"}
	for _, e := range entries {
		if slices.Contains(state, strings.ToLower(e.Name())) { // the file system may ignore case
			return fmt.Errorf("%s is not empty (it has %q): restore into a new or empty directory: %w", dir, e.Name(), fs.ErrExist)
		}
	}
	return nil
}

// publish moves the restored store into place, which completes the restore.
func publish(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := files.RenameIn(root, filepath.Join(RestoringDir, StoreDir), StoreDir); err != nil {
		return err
	}
	if err := files.Replace(root, InitializedFile, nil, 0o600); err != nil { // also syncs the rename
		return err
	}
	return files.Retry(func() error { return root.Remove(RestoringDir) })
}
