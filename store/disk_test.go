package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

func TestFullMemoryDiskRefusesPuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, disk := newSimnet(), &store.MemoryDisk{}
		s, err := store.Open(t.Context(), store.Config{
			Name: "a", Peers: []store.Peer{{Name: "a", Addr: "a"}}, Listener: net.listen("a"), Dial: net.dial("a"), MemoryDisk: disk,
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		put := func(full bool) error {
			disk.SetFull(full)
			time.Sleep(2 * time.Second)
			_, err := s.Put(t.Context(), store.PutRequest{Key: []byte("k")})
			return err
		}
		require.NoError(t, put(false))
		require.ErrorIs(t, put(true), store.ErrDiskFull)
		require.NoError(t, put(false))
	})
}

func TestWhatAFullDiskAccepts(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		f.found(t, "a", "b", "c")
		f.disks["c"].SetFull(true)
		time.Sleep(3 * time.Second)
		putIfAbsent := func(key string) store.Txn {
			return store.Txn{
				Compares: []store.Compare{{Key: []byte(key), Target: store.CompareCreate}},
				Then:     []store.Op{{Put: &store.PutRequest{Key: []byte(key)}}},
			}
		}
		for name, s := range f.members {
			res, err := s.Txn(ctx, putIfAbsent("k"))
			require.NoError(t, err, "the branch that is taken has no put")
			require.False(t, res.Succeeded)
			txn, applied := putIfAbsent(name), statusOf(t, s).Applied
			_, err = s.Txn(ctx, txn)
			require.ErrorIs(t, err, store.ErrDiskFull)
			require.ErrorContains(t, err, "free space on")
			require.Equal(t, applied, statusOf(t, s).Applied, "what is rejected stays out of the log")
			txn.UseReserve = true
			_, err = s.Txn(ctx, txn)
			require.NoError(t, err)
		}

		f.close(t, "c")
		time.Sleep(10 * time.Second)
		require.Len(t, statusOf(t, f.members["a"]).Alarms, 1)
		time.Sleep(15 * time.Second)
		for name, s := range f.members {
			require.Empty(t, statusOf(t, s).Alarms, "the alarm of a member that is not heard lapses")
			f.put(t, name, "k", "again")
		}
		f.open(t, "c", nil)
		time.Sleep(15 * time.Second)
		require.Len(t, statusOf(t, f.members["a"]).Alarms, 1, "and counts again when it is back")
	})
}

func TestFullDiskMetrics(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		registry := prometheus.NewPedanticRegistry()
		s := f.open(t, "a", func(cfg *store.Config) { cfg.Peers, cfg.Metrics = f.peers[:1], registry })
		f.disks["a"].SetFull(true)
		time.Sleep(2 * time.Second)
		_, err := s.Put(t.Context(), store.PutRequest{Key: []byte("k")})
		require.ErrorIs(t, err, store.ErrDiskFull)
		families, err := registry.Gather()
		require.NoError(t, err)
		sums := map[string]float64{}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				sums[family.GetName()] += m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
		require.EqualValues(t, 1, sums["keelson_store_alarm"])
		require.EqualValues(t, 1, sums["keelson_store_writes_rejected_total"])
		require.EqualValues(t, 1<<20, sums["keelson_store_disk_free_bytes"])
	})
}
