package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/filesystem"
	"github.com/keelson-dev/keelson/store/internal/seal"
)

const (
	// dirName is the directory, in Config.Dir, that holds the snapshots.
	dirName = "snapshots"
	// kept is how many stay: the newest, and one to fall back on if that is damaged.
	kept       = 2
	suffix     = ".snap"
	tempSuffix = ".tmp"
)

// Files is Raft's snapshot store: a sealed file each, named by term, index and a running number. A file has its
// name only when it is whole and on disk. It is verified chunk by chunk as it is read; one that turns out to be damaged
// is not offered again.
//
// While a member starts, Raft tries one file after the other. An older one is given only if the log goes on after it,
// and reaches as far as every newer one did: else what was acknowledged would be missing. Raft's own FileSnapshotStore does not
// look at that, nor can it encrypt.
type Files struct {
	dir    string // that of the snapshots
	home   uint64 // the id of the store's directory, which each file has too
	seal   *seal.Sealer
	logger *zap.Logger
	reads  bool // the directory may be missing

	mu     sync.Mutex
	next   uint64                      // running number
	bad    map[string]error            // by file name: what is wrong with it
	covers func(from, to uint64) error // while starting: whether the log has all entries after from, up to to at least
	busy   []string                    // the paths of unfinished snapshots that could not be removed yet
	tried  string                      // while starting: the file that was given last
}

var _ raft.SnapshotStore = (*Files)(nil)

// fileName is what a file's name says.
type fileName struct{ term, index, number uint64 }

const nameFormat = "%016x-%016x-%08x" + suffix

func (n fileName) String() string {
	return fmt.Sprintf(nameFormat, n.term, n.index, n.number)
}

func parseName(s string) (n fileName, ok bool) {
	_, err := fmt.Sscanf(s, nameFormat, &n.term, &n.index, &n.number)
	return n, err == nil && n.String() == s
}

func (n fileName) compare(o fileName) int {
	return cmp.Or(cmp.Compare(n.term, o.term), cmp.Compare(n.index, o.index), cmp.Compare(n.number, o.number))
}

// Open makes the directory, if need be, and removes what was never finished. The caller holds the lock
// of the store's directory.
func Open(dir string, home uint64, seal *seal.Sealer, logger *zap.Logger) (*Files, error) {
	s := &Files{dir: filepath.Join(dir, dirName), home: home, seal: seal, logger: logger, bad: map[string]error{}}
	if err := files.MkdirAllUnsynced(s.dir, 0o700); err != nil {
		return nil, err
	}
	temps, err := fs.Glob(os.DirFS(s.dir), "*"+tempSuffix)
	if err != nil {
		return nil, err
	}
	for _, name := range temps {
		if err := s.removeTemp(filepath.Join(s.dir, name)); err != nil {
			return nil, err
		}
	}
	names, err := s.names()
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		s.next = max(s.next, n.number)
	}
	return s, nil
}

// Read is openSnapshotFiles that changes nothing. The directory may be missing.
func Read(dir string, home uint64, seal *seal.Sealer) *Files {
	return &Files{dir: filepath.Join(dir, dirName), home: home, seal: seal, logger: zap.NewNop(), reads: true, bad: map[string]error{}}
}

// names returns the snapshots, the newest first. What is something else is left alone, but for what another release
// may have taken for a snapshot.
func (s *Files) names() (names []fileName, err error) {
	entries, err := os.ReadDir(s.dir)
	if s.reads && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		n, ok := parseName(e.Name())
		switch {
		case ok:
			names = append(names, n)
		case e.IsDir() || strings.HasSuffix(e.Name(), suffix):
			return nil, fmt.Errorf("%w: %s is no snapshot that this release knows", fault.ErrVersion, filepath.Join(s.dir, e.Name()))
		}
	}
	slices.SortFunc(names, func(a, b fileName) int { return b.compare(a) })
	return names, nil
}

// StartWith says that a member starts. Of snapshots that are older than a damaged one only such are given of which covers
// says that the log has all entries after from, and up to to at least.
func (s *Files) StartWith(covers func(from, to uint64) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.covers, s.tried = covers, ""
}

// Started ends that. It returns what is wrong with snapshots, as far as was noticed.
func (s *Files) Started() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.covers = nil
	return s.trouble()
}

// trouble joins what is known to be wrong, in the order of the names. The caller holds the lock.
func (s *Files) trouble() error {
	var all []error
	for _, name := range slices.Sorted(maps.Keys(s.bad)) {
		all = append(all, s.bad[name])
	}
	return errors.Join(all...)
}

func (s *Files) badness(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bad[name]
}

// spoil takes note that a file can't be read.
func (s *Files) spoil(name string, err error) error {
	err = fmt.Errorf("%s: %w", filepath.Join(s.dir, name), err)
	s.mu.Lock()
	first := s.bad[name] == nil
	if first {
		s.bad[name] = err
	}
	s.mu.Unlock()
	if first {
		s.logger.Sugar().Errorf("a snapshot can't be used: %v", err)
	}
	return err
}

// List implements raft.SnapshotStore. It fails if there are snapshots and none of them can be read.
func (s *Files) List() (list []*raft.SnapshotMeta, err error) {
	names, err := s.names()
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		if s.badness(n.String()) != nil {
			continue
		}
		f, meta, _, err := s.head(n)
		if unopened(err) {
			return nil, err
		}
		if errors.Is(err, fs.ErrNotExist) { // it has been pruned meanwhile
			continue
		}
		if err != nil {
			_ = s.spoil(n.String(), err)
			continue
		}
		_ = f.Close()
		list = append(list, meta)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(names) > 0 && len(list) == 0 {
		return nil, s.trouble()
	}
	return list, nil
}

// unopened reports whether a file exists and could not be opened, as when the process is out of descriptors. That says nothing about
// the file, and a member lists its snapshots every second.
func unopened(err error) bool {
	var path *fs.PathError
	return errors.As(err, &path) && path.Op == "open" && !errors.Is(err, fs.ErrNotExist)
}

// head opens a file and reads its header.
func (s *Files) head(n fileName) (_ *os.File, meta *raft.SnapshotMeta, h *seal.Header, err error) {
	f, err := os.Open(filepath.Join(s.dir, n.String()))
	if err != nil {
		return nil, nil, nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	info, err := f.Stat()
	if err != nil {
		return nil, nil, nil, err
	}
	if h, err = seal.ReadHeader(f); err != nil {
		return nil, nil, nil, err
	}
	about, err := decodeHeader(h.About)
	switch {
	case err != nil:
		return nil, nil, nil, err
	case about.meta.Term != n.term || about.meta.Index != n.index:
		return nil, nil, nil, fmt.Errorf("%w: it is of term %d and index %d", fault.ErrCorrupt, about.meta.Term, about.meta.Index)
	case s.home != 0 && about.home != s.home:
		return nil, nil, nil, fmt.Errorf("%w: it belongs to the directory of id %016x, and this is %016x", fault.ErrCorrupt, about.home, s.home)
	}
	meta = &about.meta
	meta.ID = n.String()
	meta.Size, err = h.ContentSize(info.Size())
	return f, meta, h, err
}

// Open implements raft.SnapshotStore.
func (s *Files) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	n, ok := parseName(id)
	if !ok {
		return nil, nil, fmt.Errorf("%w: no snapshot %q", fs.ErrNotExist, id)
	}
	if err := s.mayTry(n); err != nil {
		return nil, nil, err
	}
	f, meta, h, err := s.head(n)
	if err != nil {
		return nil, nil, s.spoil(id, err)
	}
	r, err := s.seal.NewReader(context.Background(), f, h)
	if err != nil {
		return nil, nil, errors.Join(s.spoil(id, err), f.Close())
	}
	return meta, &openFile{r, f, s, id}, nil
}

// mayTry says whether a member that is starting may begin with a snapshot.
func (s *Files) mayTry(n fileName) error {
	s.mu.Lock()
	covers, tried := s.covers, s.tried
	bad := maps.Clone(s.bad)
	if covers != nil {
		s.tried = n.String()
	}
	s.mu.Unlock()
	if covers == nil {
		return nil
	}
	if tried != "" && bad[tried] == nil {
		return fmt.Errorf("%w: %s was read whole and could not be restored", fault.ErrCorrupt, filepath.Join(s.dir, tried))
	}
	to := uint64(0)
	for name, err := range bad {
		if !errors.Is(err, fault.ErrCorrupt) {
			return err // a missing key, an unknown format: that is no damage to be passed over
		}
		if newer, ok := parseName(name); ok && newer.compare(n) > 0 {
			to = max(to, newer.index)
		}
	}
	if to == 0 {
		return nil
	}
	if err := covers(n.index, to); err != nil {
		return fmt.Errorf("nor does the log go on after %s: %w", n, err)
	}
	s.logger.Sugar().Warnf("the member starts from the older snapshot %s, after which the log goes on", n)
	return nil
}

// openFile is a snapshot that is being read.
type openFile struct {
	*seal.Reader
	file *os.File
	all  *Files
	id   string
}

func (f *openFile) Read(p []byte) (int, error) {
	n, err := f.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, fs.ErrClosed) {
		err = f.all.spoil(f.id, err)
	}
	return n, err
}

func (f *openFile) Close() error {
	if err := f.file.Close(); err != nil && !errors.Is(err, fs.ErrClosed) { // Raft closes twice
		return err
	}
	return nil
}

// Create implements raft.SnapshotStore.
func (s *Files) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	s.next++
	n := fileName{term, index, s.next}
	s.mu.Unlock()
	about := header{s.home, raft.SnapshotMeta{
		Version: version, Term: term, Index: index, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}
	f, err := os.OpenFile(filepath.Join(s.dir, n.String()+tempSuffix), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	w, err := s.seal.NewWriter(context.Background(), &sparingWriter{file: f, dir: s.dir}, about.encode())
	if err != nil {
		return nil, errors.Join(err, f.Close(), s.removeTemp(f.Name()))
	}
	return &sink{Writer: w, file: f, all: s, name: n}, nil
}

// sink is a snapshot that is being written.
type sink struct {
	*seal.Writer
	file *os.File
	all  *Files
	name fileName
	over bool
}

// ID implements raft.SnapshotSink.
func (s *sink) ID() string { return s.name.String() }

// Close implements raft.SnapshotSink: the snapshot is on disk when it returns nil, and gone when not.
func (s *sink) Close() error {
	if s.over {
		return nil
	}
	err := s.Writer.Close()
	if err == nil {
		err = s.file.Sync()
	}
	if err != nil {
		return errors.Join(err, s.Cancel())
	}
	s.over = true
	if err := s.file.Close(); err != nil {
		return errors.Join(err, s.all.removeTemp(s.file.Name()))
	}
	if err := files.Rename(s.file.Name(), filepath.Join(s.all.dir, s.ID())); err != nil {
		return errors.Join(err, s.all.removeTemp(s.file.Name()))
	}
	if err := filesystem.SyncDir(s.all.dir); err != nil {
		return err
	}
	s.all.Prune(kept)
	return nil
}

// Cancel implements raft.SnapshotSink.
func (s *sink) Cancel() error {
	if s.over {
		return nil
	}
	s.over = true
	return errors.Join(s.file.Close(), s.all.removeTemp(s.file.Name()))
}

// removeTemp removes an unfinished snapshot, or leaves that to Prune if the file is busy.
func (s *Files) removeTemp(path string) error {
	if err := os.Remove(path); !files.Busy(err) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy = append(s.busy, path)
	return nil
}

// Prune removes all but the newest snapshots that are good as far as is known. What can't be removed now, such as a
// file that is being read on a system where that matters, is tried again after the next snapshot.
func (s *Files) Prune(keep int) {
	s.mu.Lock()
	busy := s.busy
	s.busy = nil
	s.mu.Unlock()
	for _, path := range busy {
		_ = s.removeTemp(path) // at worst Open removes it
	}
	names, err := s.names()
	if err != nil {
		s.logger.Sugar().Warnf("old snapshots could not be looked up: %v", err)
		return
	}
	good := 0
	for _, n := range names {
		bad := s.badness(n.String()) != nil
		if !bad {
			good++
		}
		if good == 0 || !bad && good <= keep {
			continue
		}
		if err := os.Remove(filepath.Join(s.dir, n.String())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.logger.Sugar().Warnf("an old snapshot could not be removed: %v", err)
		}
	}
}
