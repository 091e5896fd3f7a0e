package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store/internal/encoding"
)

const (
	// leaseAgeFile, in the store's directory, holds savedAges. Without it, long leases start over.
	leaseAgeFile = "lease-ages"
	// leaseAgeInterval is how often the file is written while there are long leases, and so how much of their age a crash loses.
	leaseAgeInterval = 15 * time.Second
)

// savedAges is leaseAges at the moment when the state machine had run a number of commands.
type savedAges struct {
	cluster, applied, term uint64
	announced              bool
	leases                 []savedAge
}

type savedAge struct {
	id       int64
	renewals uint64
	age      time.Duration
}

// saved returns the ages to keep for a restart, or nil while the log is still being applied up to the previously saved ages.
func (a *leaseAges) saved() *savedAges {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending != nil {
		return nil
	}
	saved := &savedAges{cluster: a.cluster, applied: a.applied, term: a.term, announced: a.announced}
	now := a.clock.elapsed()
	for id, lease := range a.leases {
		saved.leases = append(saved.leases, savedAge{id: id, renewals: lease.renewals, age: now - lease.logged})
	}
	return saved
}

// encode returns unsigned varints, followed by their CRC-32.
func (s *savedAges) encode() []byte {
	var announced uint64
	if s.announced {
		announced = 1
	}
	var p []byte
	for _, n := range []uint64{s.cluster, s.applied, s.term, announced, uint64(len(s.leases))} {
		p = binary.AppendUvarint(p, n)
	}
	for _, lease := range s.leases {
		p = binary.AppendUvarint(p, uint64(lease.id))
		p = binary.AppendUvarint(p, lease.renewals)
		p = binary.AppendUvarint(p, uint64(lease.age.Milliseconds()))
	}
	return binary.BigEndian.AppendUint32(p, crc32.ChecksumIEEE(p))
}

func decodeAges(p []byte) (*savedAges, error) {
	end := len(p) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(p[:end]) != binary.BigEndian.Uint32(p[end:]) {
		return nil, errors.New("its checksum does not match")
	}
	d := encoding.Decoder{Rest: p[:end]}
	s := &savedAges{cluster: d.Uint(), applied: d.Uint(), term: d.Uint(), announced: d.Uint() == 1}
	for range d.Count() {
		s.leases = append(s.leases, savedAge{id: int64(d.Uint()), renewals: d.Uint(), age: time.Duration(d.Uint()) * time.Millisecond})
	}
	return s, d.End()
}

// ageFile keeps a member's leaseAges across restarts. A failure to do so is not fatal.
type ageFile struct {
	store   *Store
	writing chan struct{} // full during a write, which guards warned
	warned  bool
}

// load reads the file. The state machine must not have run yet.
func (f *ageFile) load() {
	data, err := f.read()
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var saved *savedAges
	if err == nil {
		saved, err = decodeAges(data)
	}
	if err != nil {
		f.store.cfg.Logger.Warn("leases get their full TTL again, because a file cannot be read", zap.String("file", f.path()), zap.Error(err))
		return
	}
	f.store.leaseAges.pending = saved
}

// keep saves the ages of long leases periodically, until stop is closed.
func (f *ageFile) keep(stop <-chan struct{}) {
	ticker := time.NewTicker(leaseAgeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			f.saveIfLeases(stop)
		case <-stop:
			return
		case <-f.store.stopped:
			return
		}
	}
}

func (f *ageFile) saveIfLeases(stop <-chan struct{}) {
	if f.store.leaseAges.count() > 0 {
		f.save(stop)
	}
}

// save writes the file, and gives up waiting after Config.DiskTimeout, or when stop is closed.
func (f *ageFile) save(stop <-chan struct{}) {
	var timeout <-chan time.Time
	if limit := f.store.cfg.DiskTimeout; limit > 0 {
		timeout = time.After(limit)
	}
	select {
	case f.writing <- struct{}{}:
	case <-timeout:
		return
	case <-stop:
		return
	}
	saved, done := f.store.leaseAges.saved(), make(chan struct{})
	go func() {
		if saved != nil {
			f.report(f.write(saved.encode()))
		}
		<-f.writing
		close(done)
	}()
	select {
	case <-done:
	case <-timeout:
	case <-stop:
	}
}

func (f *ageFile) report(err error) {
	if err != nil && !f.warned {
		f.store.cfg.Logger.Warn("cannot save the age of leases, so they will last longer after a restart", zap.Error(err))
	}
	f.warned = err != nil
}

func (f *ageFile) path() string { return filepath.Join(f.store.cfg.Dir, leaseAgeFile) }

func (f *ageFile) read() ([]byte, error) {
	disk := f.store.cfg.MemoryDisk
	if disk == nil {
		return os.ReadFile(f.path())
	}
	if data := disk.leaseAges.Load(); data != nil {
		return *data, nil
	}
	return nil, fs.ErrNotExist
}

func (f *ageFile) write(data []byte) error {
	if disk := f.store.cfg.MemoryDisk; disk != nil {
		disk.leaseAges.Store(&data)
		return nil
	}
	return files.ReplacePath(f.path(), data, 0o600)
}
