package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

// abandonedAfter is the age at which a temporary file is assumed to be left by a crash, and not in use by another member.
const abandonedAfter = 24 * time.Hour

// Dir is a Storage in the directory with this path. The first Put creates it.
type Dir string

func (d Dir) Put(ctx context.Context, name string, content io.Reader) error {
	path, err := d.path(name)
	if err != nil {
		return err
	}
	if err := files.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	d.removeAbandoned()
	return files.ReplacePathFrom(path, 0o600, func(w io.Writer) error {
		_, err := io.Copy(w, &source{ctx: ctx, r: content})
		return err
	})
}

func (d Dir) Open(_ context.Context, name string) (io.ReadCloser, error) {
	path, err := d.path(name)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d Dir) List(context.Context) (map[string]int64, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		if isTemporary(e.Name()) {
			continue
		}
		info, err := os.Stat(filepath.Join(string(d), e.Name()))
		switch {
		case errors.Is(err, fs.ErrNotExist): // another member has just deleted it
		case err != nil:
			return nil, err
		case !info.IsDir():
			sizes[e.Name()] = info.Size()
		}
	}
	return sizes, nil
}

func (d Dir) Delete(_ context.Context, name string) error {
	path, err := d.path(name)
	if err != nil {
		return err
	}
	if err := files.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d Dir) String() string { return string(d) }

func (d Dir) path(name string) (string, error) {
	switch {
	case d == "":
		return "", errors.New("the directory of the backups is empty: want a path")
	case name == "." || !filepath.IsLocal(name) || name != filepath.Base(name):
		return "", fmt.Errorf("the name %q is not that of a file in %s", name, d)
	}
	return filepath.Join(string(d), name), nil
}

// removeAbandoned frees the space of backups that a crash interrupted. Failing to do so is harmless.
func (d Dir) removeAbandoned() {
	entries, _ := os.ReadDir(string(d))
	for _, e := range entries {
		if info, err := e.Info(); err == nil && isTemporary(e.Name()) && time.Since(info.ModTime()) > abandonedAfter {
			_ = os.Remove(filepath.Join(string(d), e.Name()))
		}
	}
}

func isTemporary(name string) bool {
	return strings.HasPrefix(name, "."+namePrefix) && strings.HasSuffix(name, ".new")
}
