package store_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

func TestLearnerWithALowDiskGetsNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet("a")
		defer f.closeAll(t)
		a := f.open(t, "a", nil)
		votes := func() bool {
			return slices.ContainsFunc(statusOf(t, a).Members, func(m store.MemberStatus) bool { return m.Name == "b" && m.Voter })
		}
		joiner := store.Peer{Name: "b", Addr: "b"}
		require.NoError(t, a.AddMember(t.Context(), joiner))
		f.open(t, "b", func(cfg *store.Config) {
			cfg.Join, cfg.Peers = true, append(cfg.Peers, joiner)
			cfg.MemoryDisk.SetFull(true)
		})

		time.Sleep(time.Minute)
		require.False(t, votes())
		require.Equal(t, []store.Alarm{{Member: "b", MemberID: store.MemberID("b"), Kind: store.AlarmDisk}}, statusOf(t, a).Alarms)
		f.put(t, "a", "k", "v")

		f.disks["b"].SetFull(false)
		f.until(t, "b votes", votes)
	})
}

func TestCanceledReencryptKeepsTheTrailingLog(t *testing.T) {
	s := openDir(t, store.Config{Dir: t.TempDir(), Keys: store.StaticKeys{key("one")}})
	defer func() { require.NoError(t, s.Close()) }()
	usual := s.TrailingEntries()
	_, err := s.Put(t.Context(), store.PutRequest{Key: []byte("k"), Value: make([]byte, 2<<20)})
	require.NoError(t, err)

	for wait := 100 * time.Microsecond; wait < 20*time.Millisecond; wait *= 2 { // some of these end during the snapshot
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		_ = s.Reencrypt(ctx)
		cancel()
		require.NoError(t, s.Reencrypt(t.Context()))
		require.Equal(t, usual, s.TrailingEntries())
	}
}
