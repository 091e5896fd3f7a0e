package backuptest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
)

const (
	name      = "keelson-20260101T000000Z-0000000000000001.backup"
	otherName = "keelson-20260102T000000Z-0000000000000001.backup"

	// largeSize is above the size at which clients of object storage upload in parts.
	largeSize = 20<<20 + 1
)

// Run tests the contract of controlplane.BackupStorage. Each subtest calls newStorage for an empty storage, and stores up to 20 MiB.
func Run(t *testing.T, newStorage func(*testing.T) controlplane.BackupStorage) {
	t.Run("files are stored, replaced and deleted", func(t *testing.T) { testFiles(t, newStorage(t)) })
	t.Run("a large file appears only when it is complete", func(t *testing.T) { testLargeFile(t, newStorage(t)) })
	t.Run("a failed upload changes nothing", func(t *testing.T) { testFailedUpload(t, newStorage(t)) })
	t.Run("uploads can overlap", func(t *testing.T) { testOverlap(t, newStorage(t)) })
}

func testFiles(t *testing.T, s controlplane.BackupStorage) {
	ctx := t.Context()
	require.Empty(t, list(t, s))
	_, err := s.Open(ctx, name)
	require.ErrorIs(t, err, fs.ErrNotExist)

	require.NoError(t, s.Put(ctx, name, iotest.OneByteReader(strings.NewReader("first"))))
	require.NoError(t, s.Put(ctx, otherName, strings.NewReader("")))
	require.Equal(t, map[string]int64{name: 5, otherName: 0}, list(t, s))
	require.Equal(t, "first", string(read(t, s)))

	require.NoError(t, s.Put(ctx, name, strings.NewReader("new")))
	require.Equal(t, "new", string(read(t, s)))

	require.NoError(t, s.Delete(ctx, name))
	require.NoError(t, s.Delete(ctx, name), "deleting a missing file")
	require.Equal(t, map[string]int64{otherName: 0}, list(t, s))
}

func testLargeFile(t *testing.T, s controlplane.BackupStorage) {
	want := sha256.New()
	var during map[string]int64
	var listErr error
	end := readerFunc(func([]byte) (int, error) {
		if during == nil && listErr == nil {
			during, listErr = s.List(t.Context())
		}
		return 0, io.EOF
	})
	require.NoError(t, s.Put(t.Context(), name, io.MultiReader(io.TeeReader(random(largeSize), want), end)))
	require.NoError(t, listErr)
	require.Empty(t, during, "listed before the end of the content")
	require.Equal(t, map[string]int64{name: largeSize}, list(t, s))
	got := sha256.Sum256(read(t, s))
	require.True(t, bytes.Equal(want.Sum(nil), got[:]), "the content differs")
}

func testFailedUpload(t *testing.T, s controlplane.BackupStorage) {
	require.NoError(t, s.Put(t.Context(), name, strings.NewReader("kept")))
	for _, size := range []int64{100, largeSize} {
		// Code that fills a buffer with io.ReadFull easily mistakes io.ErrUnexpectedEOF for the end of the content.
		for _, failure := range []error{errors.New("the source failed"), io.ErrUnexpectedEOF} {
			require.Error(t, s.Put(t.Context(), name, io.MultiReader(random(size), iotest.ErrReader(failure))), "%v after %d bytes", failure, size)
		}
		ctx, cancel := context.WithCancel(t.Context())
		canceling := readerFunc(func([]byte) (int, error) {
			cancel()
			return 0, io.EOF
		})
		err := s.Put(ctx, otherName, io.MultiReader(random(size), canceling, random(size)))
		cancel()
		require.Error(t, err, "canceled after %d bytes", size)
	}
	require.Equal(t, map[string]int64{name: 4}, list(t, s))
	require.Equal(t, "kept", string(read(t, s)))
}

func testOverlap(t *testing.T, s controlplane.BackupStorage) {
	require.NoError(t, s.Put(t.Context(), name, strings.NewReader("old")))
	var during map[string]int64
	var listErr, otherErr error
	otherEnded := make(chan struct{})
	overlap := sync.OnceFunc(func() {
		during, listErr = s.List(t.Context())
		go func() {
			defer close(otherEnded)
			otherErr = s.Put(t.Context(), otherName, strings.NewReader("other"))
		}()
		select {
		case <-otherEnded:
		case <-time.After(time.Second): // a storage may upload one file at a time
		}
	})
	middle := readerFunc(func([]byte) (int, error) {
		overlap()
		return 0, io.EOF
	})

	require.NoError(t, s.Put(t.Context(), name, io.MultiReader(strings.NewReader("first "), middle, strings.NewReader("second"))))
	require.Equal(t, "first second", string(read(t, s)))
	<-otherEnded
	require.NoError(t, errors.Join(listErr, otherErr))
	require.Equal(t, map[string]int64{name: 3}, during, "a file stays until its replacement is complete")
	require.Equal(t, map[string]int64{name: 12, otherName: 5}, list(t, s))
}

func list(t *testing.T, s controlplane.BackupStorage) map[string]int64 {
	t.Helper()
	sizes, err := s.List(t.Context())
	require.NoError(t, err)
	return sizes
}

func read(t *testing.T, s controlplane.BackupStorage) []byte {
	t.Helper()
	r, err := s.Open(t.Context(), name)
	require.NoError(t, err)
	content, err := io.ReadAll(r)
	require.NoError(t, errors.Join(err, r.Close()))
	return content
}

func random(size int64) io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
