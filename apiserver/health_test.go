package apiserver_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

func TestRemovedMemberIsNotLive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMembers(t)
		s, err := apiserver.New(m.stores["c"], apiserver.Config{Kinds: testKinds()})
		require.NoError(t, err)
		ended := make(chan error)
		go func() { ended <- s.Run(t.Context()) }()
		require.NoError(t, s.Ready(t.Context()))
		require.NoError(t, m.stores["a"].RemoveMember(t.Context(), "c"))
		require.ErrorIs(t, <-ended, store.ErrNotMember)
		require.Contains(t, serveGet(t, s, "/livez").Body.String(), "[-]etcd failed")
	})
}

func TestFullDiskIsReportedAndStaysReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &store.MemoryDisk{}
		st, err := store.Open(t.Context(), store.Config{Name: "a", Peers: []store.Peer{{Name: "a", Addr: "a"}}, Listener: memnet.Listen("a"), MemoryDisk: disk})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, st.Close()) })
		s, _ := startOn(t, st)
		require.Equal(t, http.StatusOK, serveGet(t, s, "/readyz/storage-space").Code)
		disk.SetFull(true)
		time.Sleep(2 * time.Second)
		require.Equal(t, http.StatusInternalServerError, serveGet(t, s, "/readyz/storage-space").Code)
		ready := serveGet(t, s, "/readyz?verbose")
		require.Equal(t, http.StatusOK, ready.Code)
		require.Contains(t, ready.Body.String(), "[!]storage-space warning")
	})
}
