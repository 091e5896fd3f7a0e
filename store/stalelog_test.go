package store_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/store"
)

// TestSnapshotOverUncommittedEntries has a former leader return with a log that ends before, at or after its successor's snapshot.
func TestSnapshotOverUncommittedEntries(t *testing.T) {
	const uncommitted = 20
	for _, beyond := range []int{-5, 0, 5} {
		t.Run(fmt.Sprint(beyond, " entries beyond it"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(simNames...)
				defer f.closeAll(t)
				core, logs := observer.New(zap.DebugLevel)
				a := f.open(t, "a", func(cfg *store.Config) { cfg.Logger = zap.New(core) })
				b := f.open(t, "b", nil)
				f.open(t, "c", nil)
				require.NoError(t, a.TransferLeadership(t.Context(), "a"))
				time.Sleep(3 * time.Second)

				in, out := around("a")
				f.net.block(append(in, out...)...)
				a.AppendInVain(uncommitted)
				time.Sleep(5 * time.Second)
				require.NoError(t, b.TransferLeadership(t.Context(), "b"))
				f.put(t, "b", "k", "first")
				for int(a.LogEnd())-int(b.LogEnd()) > beyond {
					f.put(t, "b", "k", "later")
				}
				require.Equal(t, beyond, int(a.LogEnd())-int(b.LogEnd()))
				require.NoError(t, b.ReplaceLog())

				f.net.freeAll(true)
				time.Sleep(30 * time.Second)
				f.close(t, "a") // the entries beyond the snapshot may still be in its log
				a = f.open(t, "a", func(cfg *store.Config) { cfg.Logger = zap.New(core) })
				time.Sleep(30 * time.Second)
				require.Equal(t, 1, logs.FilterMessage("Installed remote snapshot").Len())
				require.NoError(t, b.TransferLeadership(t.Context(), "a"))
				f.put(t, "c", "k", "last")
				time.Sleep(time.Second)
				require.Equal(t, statusOf(t, b).Hash, statusOf(t, a).Hash)
			})
		})
	}
}

func TestUnfinishedSnapshotIsRemovedWhateverTheDirectoryIsCalled(t *testing.T) {
	for _, name := range []string{"data[1]", "data["} {
		cfg := store.Config{Dir: filepath.Join(t.TempDir(), name)}
		require.NoError(t, openDir(t, cfg).Close())
		unfinished := filepath.Join(cfg.Dir, "snapshots", "0000000000000002-0000000000000009-00000001.snap.tmp")
		require.NoError(t, os.WriteFile(unfinished, []byte("half"), 0o600))
		require.NoError(t, openDir(t, cfg).Close())
		require.NoFileExists(t, unfinished)
	}
}
