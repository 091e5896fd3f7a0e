package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/seal"
)

// SealedWith calls each with the name of every snapshot's encryption key and its index, until it returns an error. The name is empty for an
// unencrypted snapshot.
func (s *Files) SealedWith(each func(index uint64, key string) error) error {
	names, err := s.names()
	if err != nil {
		return err
	}
	for _, n := range names {
		f, _, h, err := s.head(n)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a newer one has taken its place
		}
		if err != nil {
			return err
		}
		if err := errors.Join(f.Close(), each(n.index, h.KeyName())); err != nil {
			return err
		}
	}
	return nil
}

// Check reads every snapshot, the newest first, and calls found with its metadata and any error. meta is nil if the header is unreadable. A
// snapshot whose key is missing is checked for corruption, but not decoded.
func (s *Files) Check(ctx context.Context, decode func(io.Reader) error, found func(path string, meta *raft.SnapshotMeta, key string, err error)) error {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range slices.Backward(entries) {
		if err := ctx.Err(); err != nil {
			return err
		}
		path := filepath.Join(s.dir, e.Name())
		if n, ok := parseName(e.Name()); ok {
			meta, key, err := s.checkOne(ctx, n, decode)
			found(path, meta, key, err)
		} else if e.IsDir() || filepath.Ext(path) == suffix {
			found(path, nil, "", fmt.Errorf("%w: not a snapshot format that this release supports", fault.ErrVersion))
		}
	}
	return nil
}

func (s *Files) checkOne(ctx context.Context, n fileName, decode func(io.Reader) error) (*raft.SnapshotMeta, string, error) {
	f, meta, h, err := s.head(n)
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = f.Close() }()
	in, err := s.seal.NewReader(ctx, f, h)
	if err == nil {
		err = decode(contextReader{ctx, in})
	}
	if errors.Is(err, fault.ErrKey) {
		if _, err = f.Seek(h.Size(), io.SeekStart); err == nil {
			_, err = io.Copy(io.Discard, contextReader{ctx, seal.NewChecker(f, h)})
		}
	}
	return meta, h.KeyName(), err
}

// contextReader fails once its context is done.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
