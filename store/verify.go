package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/raftlog"
	"github.com/keelson-dev/keelson/store/internal/seal"
	"github.com/keelson-dev/keelson/store/internal/snapshots"
)

// Report is what Verify found in a directory.
type Report struct {
	Dir string
	// Name is the member that the files belong to; empty for a store without peers.
	Name string
	// Files are all files below Dir, by name.
	Files []FileReport
	// Damage is all that is wrong; empty if nothing is.
	Damage []Damage
	// Term is the newest that the member took part in. FirstIndex, LastIndex and LastTerm are of the log's entries, 0 if
	// there are none, and Entries their number.
	Term, FirstIndex, LastIndex, LastTerm uint64
	Entries                               int
	// Snapshots are those that the directory has, the newest first.
	Snapshots []SnapshotReport
	// Keys says by how many entries and snapshots each key is needed; under "" are those that are not encrypted.
	Keys map[string]int
	// Contents is what a member would have that starts from the files and is told that all entries are committed. It is
	// nil if they can't be read, for damage or want of a key.
	Contents *Contents
}

// FileReport is one file.
type FileReport struct {
	Name  string // relative to the directory
	Bytes int64
}

// Damage is something that is not what was written.
type Damage struct {
	// File is relative to the directory; of a log store that has more than one it is the directory. Err often says more.
	File string
	// Index is the entry of the log that is concerned, 0 if that can't be said.
	Index uint64
	Err   error
}

// SnapshotReport is one snapshot.
type SnapshotReport struct {
	File        string // relative to the directory
	Index, Term uint64
	Bytes       int64  // of its content
	Key         string // that it is encrypted with, empty if it is not
}

// Contents is the state that files lead to. Of the directories of several members that were lost together, the one to
// go on from is that of the greatest Term, and among those of the greatest Index: as in an election, it has everything
// that was acknowledged if a majority of the voters is among them.
type Contents struct {
	// Index and Term are those of the newest entry.
	Index, Term uint64
	// Applied, Revision, ClusterID, Keys and Hash are as in Status.
	Applied, Hash, ClusterID uint64
	Revision, Keys           int64
	// Members are the cluster's by the newest configuration.
	Members []MemberStatus
}

// Err joins what is wrong; nil if nothing is.
func (r *Report) Err() error {
	var all []error
	for _, d := range r.Damage {
		all = append(all, d.Err)
	}
	return errors.Join(all...)
}

// Verify reads all files of a store that is closed, and reports what they hold and what is damaged; it changes nothing.
// An error says that it could not do so: ErrLocked, ErrLogStore, or that of the file system or ctx. A key that is missing
// is not damage: it leaves Contents nil.
func Verify(ctx context.Context, dir string, opts FileOptions) (Report, error) {
	r := Report{Dir: dir, Keys: map[string]int{}}
	if err := r.verify(ctx, opts); err != nil {
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		return r, &Error{Op: "verify", Key: dir, Err: err}
	}
	return r, nil
}

func (r *Report) verify(ctx context.Context, opts FileOptions) error {
	if err := r.list(); err != nil {
		return err
	}
	o, err := openOffline(ctx, r.Dir, opts)
	if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrVersion) {
		r.damage(r.Dir, 0, err)
		seal, err := seal.New(ctx, keys{}, 0)
		if err != nil {
			return err
		}
		o = &offline{Log: &raftlog.Log{Dir: r.Dir}}
		o.files = snapshots.Read(r.Dir, 0, seal)
		return r.snapshots(ctx, o)
	}
	if err != nil {
		return err
	}
	defer func() { _ = o.Store.Close() }()
	if err := errors.Join(r.log(ctx, o), r.snapshots(ctx, o)); err != nil {
		return err
	}
	contents, err := o.replay(ctx)
	switch {
	case err == nil:
		r.Contents = contents.contents()
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, ErrKey):
	case len(r.Damage) == 0: // everything is as it was written, and does not fit together
		r.damage(r.Dir, 0, err)
	}
	return nil
}

func (c *replayed) contents() *Contents {
	st := c.state
	all := &Contents{
		Index: c.index, Term: c.term, Applied: st.applied, Hash: st.hash, ClusterID: st.cluster, Revision: st.revision, Keys: st.keys,
	}
	for _, s := range c.servers.Servers {
		all.Members = append(all.Members, MemberStatus{
			Peer: Peer{string(s.ID), string(s.Address)}, ID: MemberID(string(s.ID)), Voter: s.Suffrage == raft.Voter,
		})
	}
	return all
}

func (r *Report) damage(path string, index uint64, err error) {
	r.Damage = append(r.Damage, Damage{r.relative(path), index, err})
}

// relative returns a path from the directory on.
func (r *Report) relative(path string) string {
	if name, err := filepath.Rel(r.Dir, path); err == nil {
		return name
	}
	return path
}

// list finds the files.
func (r *Report) list() error {
	return filepath.WalkDir(r.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		name, err := filepath.Rel(r.Dir, path)
		r.Files = append(r.Files, FileReport{name, info.Size()})
		return err
	})
}

// log reads every entry as it is stored.
func (r *Report) log(ctx context.Context, o *offline) (err error) {
	if r.Term, err = o.GetUint64([]byte("CurrentTerm")); err != nil && !raftlog.NotFound(err) { // Raft's
		return err
	}
	name, err := o.Get(nameKey)
	if err != nil && !raftlog.NotFound(err) {
		return err
	}
	r.Name = string(name)
	if r.FirstIndex, err = o.FirstIndex(); err != nil {
		return err
	}
	if r.LastIndex, err = o.LastIndex(); err != nil {
		return err
	}
	for i := r.FirstIndex; i <= r.LastIndex && i > 0; i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		var entry raft.Log
		err := o.Store.GetLog(i, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue // a restore leaves gaps; where there must be none replay says so
		}
		key := ""
		if err == nil {
			key, err = seal.EntryKey(&entry)
		}
		if err == nil && entry.Index != i {
			err = fmt.Errorf("%w: it says it is %d", ErrCorrupt, entry.Index)
		}
		if err != nil {
			r.damage(o.Dir, i, fmt.Errorf("entry %d: %w", i, err))
			continue
		}
		r.Entries, r.LastTerm = r.Entries+1, entry.Term
		r.Keys[key]++
	}
	return nil
}

// snapshots reads every snapshot; without its key, only its checksums.
func (r *Report) snapshots(ctx context.Context, o *offline) error {
	decode := func(in io.Reader) error {
		_, err := decodeSnapshot(in, formatVersion)
		return err
	}
	return o.files.Check(ctx, decode, func(path string, meta *raft.SnapshotMeta, key string, err error) {
		if meta != nil {
			r.Snapshots = append(r.Snapshots, SnapshotReport{
				File: r.relative(path), Index: meta.Index, Term: meta.Term, Bytes: meta.Size, Key: key,
			})
			r.Keys[key]++
		}
		if err != nil {
			r.damage(path, 0, fmt.Errorf("%s: %w", path, err))
		}
	})
}
