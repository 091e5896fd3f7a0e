package clusterpki

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store"
)

// OpenStore opens a store that is encrypted with the keys in the file at path. It creates the file unless the store
// already has encrypted data, in which case the missing file is an error.
func OpenStore(ctx context.Context, cfg store.Config, path string) (*store.Store, error) {
	cfg.Keys = store.KeyFile(path)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		s, err := store.Open(ctx, cfg)
		if errors.Is(err, store.ErrKey) {
			err = fmt.Errorf("%w: restore %s from a backup", err, path)
		}
		return s, err
	}
	// Only the store can tell whether its data is encrypted, and it needs a durable key before it writes anything.
	secret := make([]byte, store.KeySize)
	_, _ = rand.Read(secret) // never fails
	text := fmt.Sprintf("# The store's files are encrypted with the first key, and unreadable without the one they were written with.\n%s %s\n",
		time.Now().UTC().Format("2006-01-02"), base64.StdEncoding.EncodeToString(secret))
	if err := files.ReplacePath(path, []byte(text), 0o600); err != nil {
		return nil, fmt.Errorf("create the encryption key: %w", err)
	}
	s, err := store.Open(ctx, cfg)
	switch {
	case errors.Is(err, store.ErrKey):
		return nil, errors.Join(fmt.Errorf("%s is missing, and the data in %s is encrypted: restore the file from a backup, "+
			"or set Config.Keys to the keys that the data was written with: %w", path, cfg.Dir, store.ErrKey), os.Remove(path))
	case errors.Is(err, store.ErrLocked):
		return nil, errors.Join(err, os.Remove(path))
	}
	return s, err
}
