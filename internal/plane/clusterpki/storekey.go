package clusterpki

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store"
)

const keyFileHeader = "# The store's files are encrypted with the first key, and unreadable without the one they were written with.\n"

// OpenStore opens a store that is encrypted with the keys in the file at path. It creates the file unless the store
// already has encrypted data, in which case the missing file is an error.
func OpenStore(ctx context.Context, cfg store.Config, path string) (*store.Store, error) {
	cfg.Keys = store.KeyFile(path)
	_, noData := os.Lstat(cfg.Dir)
	// Only the store can tell whether its data is encrypted, and it needs a durable key before it writes anything.
	created, err := createKeyFile(path)
	if err != nil {
		return nil, fmt.Errorf("create the encryption key: %w", err)
	}
	s, err := store.Open(ctx, cfg)
	lost := created && noData == nil
	switch {
	case errors.Is(err, store.ErrKey) && lost:
		return nil, errors.Join(fmt.Errorf("%s is missing, and the data in %s is encrypted: restore the file from a backup, "+
			"or set Config.Keys to the keys that the data was written with: %w", path, cfg.Dir, store.ErrKey), os.Remove(path))
	case errors.Is(err, store.ErrKey):
		return nil, fmt.Errorf("%w: restore %s from a backup", err, path)
	case errors.Is(err, store.ErrLocked) && lost: // the process that holds the store uses another key
		return nil, errors.Join(err, os.Remove(path))
	}
	return s, err
}

// createKeyFile writes a file with a new key unless the file exists.
func createKeyFile(path string) (created bool, err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	text := keyFileHeader + newKeyLine(time.Now().UTC().Format("2006-01-02"))
	if err = files.CreatePath(path, []byte(text), 0o600); errors.Is(err, fs.ErrExist) {
		return false, nil // another process created it first
	}
	return err == nil, err
}

func newKeyLine(name string) string {
	secret := make([]byte, store.KeySize)
	_, _ = rand.Read(secret) // never fails
	return name + " " + base64.StdEncoding.EncodeToString(secret) + "\n"
}

// RotateStoreKey re-encrypts a store from OpenStore with a new key of the given name, and then deletes the other keys. The file has
// every key that the store needs at all times, and a call with the same name resumes an interrupted one.
func RotateStoreKey(ctx context.Context, s *store.Store, path, name string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	lines := slices.Collect(strings.Lines(strings.TrimPrefix(string(old), keyFileHeader)))
	line := newKeyLine(name)
	if at := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, name+" ") }); at >= 0 {
		line = strings.TrimSpace(lines[at]) + "\n"
		lines = slices.Delete(lines, at, at+1)
	}
	if err := files.ReplacePath(path, []byte(keyFileHeader+line+strings.Join(lines, "")), 0o600); err != nil {
		return err
	}
	if err := s.Reencrypt(ctx); err != nil {
		return err
	}
	former, err := s.FormerKeys(ctx)
	if err != nil {
		return err
	}
	if len(former) > 0 {
		return fmt.Errorf("the store's files still need the keys %q", former)
	}
	return files.ReplacePath(path, []byte(keyFileHeader+line), 0o600)
}
