package store_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// sceneSnapshot returns what is wrong with a write whose member gets no response, and later catches up by a snapshot that includes it.
func sceneSnapshot(t *testing.T) (wrong string) {
	synctest.Test(t, func(t *testing.T) {
		sim := newSimulation()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, name := range simNames {
			require.NoError(t, sim.open(ctx, name))
		}
		defer func() {
			sim.net.freeAll(false)
			for _, name := range simNames {
				_ = sim.close(name) // with the bug, a member may have stopped
			}
		}()
		put := func(name, key string) error {
			_, err := sim.member(name).Put(ctx, store.PutRequest{Key: []byte(key)})
			return err
		}
		require.NoError(t, put("a", "other"))
		leader := sim.leader(ctx)
		follower := simNames[slices.IndexFunc(simNames, func(name string) bool { return name != leader })]
		require.NoError(t, put(follower, "other")) // it has a connection to the leader now

		in, _ := directions(follower, simNames)
		sim.net.block(in...)
		var writing sync.WaitGroup
		writing.Go(func() { _ = put(follower, "once") }) // a snapshot does not hold its result
		synctest.Wait()
		for range store.Trailing + 20 {
			require.NoError(t, put(leader, "other"))
		}
		require.NoError(t, sim.member(leader).Compacting())
		sim.net.freeAll(true)
		writing.Wait()

		for _, name := range simNames {
			if kv, _, err := sim.member(name).Get(ctx, []byte("once")); err != nil || kv.Version != 1 {
				wrong = fmt.Sprintf("member %s has version %d of a key that was written once (error: %v)", name, kv.Version, err)
			}
		}
	})
	return wrong
}

func TestAWriteInASnapshotIsNotRepeated(t *testing.T) { require.Empty(t, sceneSnapshot(t)) }
