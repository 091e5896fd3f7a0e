package dircache_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent/internal/dircache"
)

// disk is crowded while it has more than capacity files named data.
type disk struct {
	*dircache.Cache
	t        *testing.T
	root     string
	capacity atomic.Int64
}

func onDisk(t *testing.T, test func(*testing.T, *disk)) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{t: t, root: filepath.Join(t.TempDir(), "cache")}
		d.capacity.Store(1000)
		d.open()
		test(t, d)
	})
}

func (d *disk) open()         { d.Cache = dircache.Open(d.root, d.crowded, zap.NewNop()) }
func (d *disk) crowded() bool { return len(d.contents()) > int(d.capacity.Load()) }

func (d *disk) contents() (texts []string) {
	names, _ := filepath.Glob(filepath.Join(d.root, "*", "files", "data"))
	for _, name := range names {
		if text, err := os.ReadFile(name); err == nil {
			texts = append(texts, string(text))
		}
	}
	slices.Sort(texts)
	return texts
}

func (d *disk) shrink(capacity int64) []string {
	d.capacity.Store(capacity)
	d.Evict(d.crowded)
	return d.contents()
}

// use asks for each key with a lease of its own, a second apart.
func (d *disk) use(keys ...string) {
	for _, key := range keys {
		l := d.NewLease()
		require.Equal(d.t, key, d.read(l, "ns", key, write(key)))
		l.Release()
		time.Sleep(time.Second)
	}
}

func (d *disk) read(l *dircache.Lease, scope, key string, fill dircache.Fill) string {
	dir, err := l.Get(d.t.Context(), scope, key, fill)
	assert.NoError(d.t, err)
	text, err := os.ReadFile(filepath.Join(dir, "data"))
	assert.NoError(d.t, err)
	return string(text)
}

func write(text string) dircache.Fill {
	return func(_ context.Context, dir string) error {
		return os.WriteFile(filepath.Join(dir, "data"), []byte(text), 0o600)
	}
}

func TestCallersShareOneFill(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		var fills atomic.Int32
		var filled string
		slow := func(ctx context.Context, dir string) error {
			fills.Add(1)
			filled = dir
			time.Sleep(time.Minute)
			return write("one")(ctx, dir)
		}
		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() {
				dir, err := d.NewLease().Get(t.Context(), "ns", "key", slow)
				assert.NoError(t, err)
				assert.Equal(t, filled, dir)
			})
		}
		began := time.Now()
		synctest.Wait()
		require.Equal(t, "other", d.read(d.NewLease(), "ns", "other", write("other")))
		require.Zero(t, time.Since(began), "another key does not wait")
		callers.Wait()
		require.EqualValues(t, 1, fills.Load())
	})
}

func TestAFillThatEndsBadlyPassesItsTurn(t *testing.T) {
	broken := errors.New("broken")
	for name, tt := range map[string]struct {
		end  func(cancel func(), l *dircache.Lease) error
		want error
	}{
		"fails":               {end: func(func(), *dircache.Lease) error { return broken }, want: broken},
		"panics":              {end: func(func(), *dircache.Lease) error { panic(broken) }, want: broken},
		"hides being stopped": {end: func(cancel func(), _ *dircache.Lease) error { cancel(); return nil }, want: context.Canceled},
		"ignores its context": {want: context.Canceled, end: func(cancel func(), _ *dircache.Lease) error {
			cancel()
			time.Sleep(time.Hour)
			return nil
		}},
		"outlives its lease": {want: dircache.ErrReleased, end: func(_ func(), l *dircache.Lease) error {
			l.Release()
			time.Sleep(time.Hour)
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			onDisk(t, func(t *testing.T, d *disk) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				first, result, began := d.NewLease(), make(chan any, 2), time.Now()
				go func() {
					defer func() { result <- recover() }()
					_, err := first.Get(ctx, "ns", "key", func(ctx context.Context, dir string) error {
						assert.NoError(t, write("half")(ctx, dir))
						time.Sleep(time.Second)
						return tt.end(cancel, first)
					})
					result <- err
				}()
				synctest.Wait()
				require.Equal(t, "whole", d.read(d.NewLease(), "ns", "key", write("whole")))
				require.Equal(t, time.Second, time.Since(began))
				require.Equal(t, tt.want, <-result)
				require.Equal(t, []string{"whole"}, d.contents())
				require.Empty(t, first.IDs())
			})
		})
	}
}

func TestAWaitingCallerCanGiveUp(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		dir, err := d.NewLease().Get(t.Context(), "ns", "key", func(ctx context.Context, dir string) error {
			impatient, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := d.NewLease().Get(impatient, "ns", "key", write("second"))
			require.ErrorIs(t, err, context.DeadlineExceeded)

			_, err = d.NewLease().Get(ctx, "ns", "key", write("recursive"))
			require.ErrorContains(t, err, "the same key")
			return write("first")(ctx, dir)
		})
		require.NoError(t, err)
		require.DirExists(t, dir)
		require.Equal(t, []string{"first"}, d.contents())
	})
}

func TestKeysAndScopesAreDistinct(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		pairs := [][2]string{
			{"", ""}, {"a", ""}, {"", "a"}, {"a", "b"}, {"a", "B"}, {"ab", ""}, {"", "1:ab"}, {"b", "../a/b"}, {"a", "/"}, {"a", "\x00\xff"},
			{"a", strings.Repeat("k", 1<<16)}, {"a", strings.Repeat("k", 1<<16+1)},
		}
		for i, p := range pairs {
			require.Equal(t, fmt.Sprint(i), d.read(d.NewLease(), p[0], p[1], write(fmt.Sprint(i))))
		}
		d.open()
		for i, p := range pairs {
			require.Equal(t, fmt.Sprint(i), d.read(d.NewLease(), p[0], p[1], write("again")))
		}
	})
}

func TestACrashLeavesNoHalfEntry(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		d.use("kept")
		own := filepath.Join(d.root, "of-the-application")
		require.NoError(t, os.Mkdir(own, 0o700))
		image := filepath.Join(t.TempDir(), "image")
		d.read(d.NewLease(), "ns", "key", func(ctx context.Context, dir string) error {
			return errors.Join(write("half")(ctx, dir), os.CopyFS(image, os.DirFS(d.root)))
		})

		d.root = image
		require.Equal(t, []string{"half", "kept"}, d.contents())
		d.open()
		require.Equal(t, []string{"kept"}, d.contents())
		require.Equal(t, "whole", d.read(d.NewLease(), "ns", "key", write("whole")))
		require.DirExists(t, filepath.Join(image, filepath.Base(own)))
	})
}

func TestEvictionOrder(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		onDisk(t, func(t *testing.T, d *disk) {
			held, long := d.NewLease(), d.NewLease()
			d.read(held, "ns", "held", write("held"))
			d.read(long, "ns", "long", write("long"))
			d.use("a", "b", "c", "held", "a")
			long.Release()
			if restarts {
				ids := held.IDs()
				d.open()
				held = d.NewLease(ids...)
			}

			require.Equal(t, []string{"a", "b", "c", "held", "long"}, d.shrink(5))
			require.Equal(t, []string{"a", "c", "held", "long"}, d.shrink(4))
			require.Equal(t, []string{"a", "held", "long"}, d.shrink(3))
			require.Equal(t, []string{"held", "long"}, d.shrink(2))
			require.Equal(t, []string{"held"}, d.shrink(0))
			held.Release()
			require.Empty(t, d.shrink(0))
			_, err := held.Get(t.Context(), "ns", "held", write("late"))
			require.ErrorIs(t, err, dircache.ErrReleased)
		})
	}
}

func TestAFillMakesSpaceWhileItWrites(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		d.use("a", "b")
		d.capacity.Store(2)
		d.read(d.NewLease(), "ns", "c", func(ctx context.Context, dir string) error {
			err := write("c")(ctx, dir)
			time.Sleep(time.Second)
			require.Equal(t, []string{"b", "c"}, d.contents())
			return err
		})
	})
}

func TestAFillWithoutSpaceIsRepeated(t *testing.T) {
	full := &fs.PathError{Op: "fallocate", Path: "data", Err: syscall.ENOSPC}
	for name, tt := range map[string]struct {
		err      error
		capacity int64
		fitsWith int // the number of other entries with which the fill succeeds
		calls    int
		want     []string
	}{
		"one is enough":  {err: full, capacity: 9, fitsWith: 4, calls: 2, want: []string{"b", "c", "d", "e", "new"}},
		"a quota":        {err: syscall.EDQUOT, capacity: 9, fitsWith: 2, calls: 3, want: []string{"d", "e", "new"}},
		"never fits":     {err: full, capacity: 9, fitsWith: -1, calls: 4},
		"an exit code":   {err: errors.New("exit status 23"), capacity: 5, fitsWith: 4, calls: 2, want: []string{"b", "c", "d", "e", "new"}},
		"another reason": {err: errors.New("404"), capacity: 9, fitsWith: -1, calls: 1, want: []string{"a", "b", "c", "d", "e"}},
	} {
		t.Run(name, func(t *testing.T) {
			onDisk(t, func(t *testing.T, d *disk) {
				d.use("a", "b", "c", "d", "e")
				d.capacity.Store(tt.capacity)
				calls := 0
				_, err := d.NewLease().Get(t.Context(), "ns", "new", func(ctx context.Context, dir string) error {
					calls++
					others := len(d.contents())
					if err := write("new")(ctx, dir); err != nil || others <= tt.fitsWith {
						return err
					}
					return tt.err
				})
				require.Equal(t, tt.fitsWith < 0, errors.Is(err, tt.err), "%v", err)
				require.Equal(t, tt.calls, calls)
				require.Equal(t, tt.want, d.contents())
			})
		})
	}
}

func TestAnEntryThatWasRemovedIsFilledAgain(t *testing.T) {
	onDisk(t, func(t *testing.T, d *disk) {
		l := d.NewLease()
		d.read(l, "ns", "key", write("first"))
		require.NoError(t, os.RemoveAll(d.root))
		require.Equal(t, "second", d.read(l, "ns", "key", write("second")))
		require.Equal(t, []string{"second"}, d.shrink(0))
	})
}
