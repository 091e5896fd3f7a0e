package client

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	theirs "go.etcd.io/etcd/client/v3/concurrency"

	"github.com/keelson-dev/keelson/compat/member"
	ours "github.com/keelson-dev/keelson/store/concurrency"
)

// testShared has an application that embeds the store share a lock and an election with one that uses etcd's client.
func testShared(t *testing.T, c *member.Cluster, client *clientv3.Client) {
	ctx := t.Context()
	embedded, err := ours.NewSession(ctx, c.Stores[0], ours.SessionConfig{})
	require.NoError(t, err)
	defer func() { require.NoError(t, embedded.Close()) }()
	remote := session(t, client)
	begin := func(f func() error) chan error {
		done := make(chan error, 1)
		go func() { done <- f() }()
		return done
	}
	waits := func(key string, after int64) { // until a contender's key is there
		event, open := <-client.Watch(ctx, key, clientv3.WithRev(after))
		require.True(t, open)
		require.NoError(t, event.Err())
	}

	mine, other := ours.NewMutex(embedded, "shared"), theirs.NewMutex(remote, "shared")
	require.NoError(t, mine.Lock(ctx))
	require.ErrorIs(t, other.TryLock(ctx), theirs.ErrLocked)
	locked := begin(func() error { return other.Lock(ctx) })
	owner, err := client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(mine.Key()), "=", mine.Revision())).Commit()
	require.NoError(t, err)
	require.True(t, owner.Succeeded)
	require.NoError(t, mine.Unlock(ctx))
	require.NoError(t, <-locked)
	require.ErrorIs(t, mine.TryLock(ctx), ours.ErrLocked)
	locked = begin(func() error { return mine.Lock(ctx) })
	require.NoError(t, other.Unlock(ctx))
	require.NoError(t, <-locked)

	here, there := ours.NewElection(embedded, "elected"), theirs.NewElection(remote, "elected")
	require.NoError(t, there.Campaign(ctx, "there"))
	leader, err := here.Leader(ctx)
	require.NoError(t, err)
	require.Equal(t, "there", string(leader.Value))
	require.Equal(t, there.Rev(), leader.CreateRevision)
	won := begin(func() error { return here.Campaign(ctx, "here") })
	waits(here.Key(), there.Rev())
	require.Empty(t, won)
	require.NoError(t, there.Resign(ctx))
	require.NoError(t, <-won)
	seen, err := there.Leader(ctx)
	require.NoError(t, err)
	require.Equal(t, "here", string(seen.Kvs[0].Value))
	won = begin(func() error { return there.Campaign(ctx, "there") })
	waits(fmt.Sprintf("elected/%x", remote.Lease()), here.Revision())
	require.NoError(t, here.Resign(ctx))
	require.NoError(t, <-won)
}
