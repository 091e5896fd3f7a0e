package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/internal/wal"
)

// roomyVolume is the capacity of a volume that no other program has filled.
const roomyVolume = 1 << 30

// volume is a file system with a capacity, on which writes really fail for lack of space. Its log's writes can also hang and fail.
type volume struct {
	t     *testing.T
	dir   string
	inUse chan struct{} // full while a member has the log open

	mu     sync.Mutex
	hang   chan struct{} // closed when writes resume; nil while they do not hang
	broken bool          // until the log is opened again
}

// needVolumes skips a test on a machine that does not let it mount a volume.
func needVolumes(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("a small disk can't be mounted: %v", err)
	}
	require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH))
}

func mountVolume(t *testing.T) *volume {
	v := &volume{t: t, dir: t.TempDir(), inUse: make(chan struct{}, 1)}
	require.NoError(t, unix.Mount("tmpfs", v.dir, "tmpfs", 0, fmt.Sprint("size=", roomyVolume)))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(v.dir, unix.MNT_DETACH)) })
	return v
}

func (v *volume) used() int64 {
	var s unix.Statfs_t
	require.NoError(v.t, unix.Statfs(v.dir, &s))
	return int64(s.Blocks-s.Bfree) * int64(s.Bsize) //nolint:unconvert // it has 32 bits on some platforms
}

// resize stands for another program that takes or returns space. It fails if more than capacity is in use.
func (v *volume) resize(capacity int64) error {
	return unix.Mount("tmpfs", v.dir, "tmpfs", unix.MS_REMOUNT, fmt.Sprint("size=", capacity))
}

// leave takes all free space but the given bytes, as far as that leaves a capacity of least.
func (v *volume) leave(free, least int64) {
	for {
		err := v.resize(max(v.used()+free, least))
		if !errors.Is(err, unix.EINVAL) { // or else the member has written more meanwhile
			require.NoError(v.t, err)
			return
		}
	}
}

func (v *volume) configure(cfg store.Config) store.Config {
	cfg.Dir, cfg.MemoryDisk, cfg.OpenLog = filepath.Join(v.dir, "store"), nil, v.openLog
	return cfg
}

// openLog waits for the remains of a member that has crashed.
func (v *volume) openLog(dir string) (store.LogStore, error) {
	v.inUse <- struct{}{}
	log, err := wal.Open(dir, 0)
	if err != nil {
		<-v.inUse
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.broken = false
	return &volumeLog{Log: log, volume: v}, nil
}

func (v *volume) Hang() (release func()) {
	hang := make(chan struct{})
	v.mu.Lock()
	defer v.mu.Unlock()
	v.hang = hang
	return func() { close(hang) }
}

func (v *volume) Break() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.broken = true
}

// Crash ends the writes of the member. What a power cut does to a write in progress is left to the tests of crash images.
func (v *volume) Crash() { v.Break() }

// write applies the volume's faults to a write.
func (v *volume) write(do func() error) error {
	v.mu.Lock()
	hang, broken := v.hang, v.broken
	v.mu.Unlock()
	if broken {
		return os.NewSyscallError("fdatasync", unix.EIO)
	}
	if hang != nil {
		<-hang
	}
	return do()
}

type volumeLog struct {
	*wal.Log
	volume *volume
}

func (l *volumeLog) StoreLogs(entries []*raft.Log) error {
	return l.volume.write(func() error { return l.Log.StoreLogs(entries) })
}

func (l *volumeLog) Set(key, value []byte) error {
	return l.volume.write(func() error { return l.Log.Set(key, value) })
}

func (l *volumeLog) SetUint64(key []byte, value uint64) error {
	return l.volume.write(func() error { return l.Log.SetUint64(key, value) })
}

func (l *volumeLog) Close() error {
	defer func() { <-l.volume.inUse }()
	return l.Log.Close()
}

// rotatingKeys is a keyring that has every key, and a current one that can be changed.
type rotatingKeys struct{ current atomic.Int64 }

func (k *rotatingKeys) Current(context.Context) (store.Key, error) {
	return key(fmt.Sprint("key-", k.current.Load())), nil
}

func (k *rotatingKeys) Key(_ context.Context, id string) (store.Key, error) { return key(id), nil }
