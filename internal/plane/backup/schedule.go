package backup

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// pollEvery is the longest wait before the storage and the clock are read again, and so the pause after a failure.
const pollEvery = time.Minute

// Schedule keeps backups of one cluster in a storage, as keelson-TIME-CLUSTER.backup. Its retention leaves the backups of other clusters,
// so a cluster that was started empty by mistake does not displace the backups of the one that was lost. It is safe for concurrent use.
type Schedule struct {
	Store      *store.Store
	Storage    Storage
	Every      time.Duration
	Keep       int
	Passphrase string
	Restores   bool // a start with an empty data directory calls RestoreNewest
	PerMember  bool // each member takes backups, possibly into a storage of its own

	AccessChanged func() int64 // the revision of the last revocation or CA rotation, or 0

	Write       func(context.Context, io.Writer) error
	Responsible func() bool                  // whether this member takes, verifies and deletes backups
	Saved       func(Stored)                 // after each backup
	Report      func(context.Context, State) // after each inspection of the storage

	superseded bool // only Run uses it

	mu                             sync.Mutex
	upload, deletion, verification attempt
}

// Run writes a backup whenever the newest is older than Every or lacks a revocation or CA rotation, until ctx is canceled. So restarts
// neither delay backups nor add any.
func (s *Schedule) Run(ctx context.Context) {
	for {
		wait := min(s.Every, pollEvery)
		if inv, err := s.inventory(ctx); err == nil {
			wait = min(wait, s.step(ctx, inv))
		} else if ctx.Err() == nil {
			s.Report(ctx, State{Failure: err})
		}
		if !rungroup.Sleep(ctx, wait) {
			return
		}
	}
}

// step performs the work that is due, and returns the time until the next backup.
func (s *Schedule) step(ctx context.Context, inv *inventory) time.Duration {
	untilDue := func() time.Duration { return time.Until(last(inv.regular()).Time.Add(s.Every)) }
	saved := false
	if s.Responsible() {
		if untilDue() <= 0 {
			_, err := s.take(ctx, inv)
			saved = err == nil
		} else if s.lacksAccessChange(inv) {
			s.takeExtra(ctx, inv)
		}
		s.prune(ctx, inv)
		s.report(ctx, inv) // the download may take long
		s.verify(ctx, last(inv.own()))
		s.supersedeUnencrypted(ctx, inv)
	}
	s.report(ctx, inv)
	if wait := untilDue(); wait > 0 || saved {
		return wait
	}
	return pollEvery
}

// supersedeUnencrypted takes a backup if the newest is from before the passphrase was set, since a restore with it would reject that one.
// It does so only once, because a storage that garbles every backup has the same symptom.
func (s *Schedule) supersedeUnencrypted(ctx context.Context, inv *inventory) {
	if s.superseded || !s.isUnencrypted(last(inv.own())) {
		return
	}
	if b, err := s.take(ctx, inv); err == nil {
		s.superseded = true
		s.verify(ctx, b)
	}
}

// Save takes a backup now, which counts as a scheduled one. A failure to delete older ones is only reported.
func (s *Schedule) Save(ctx context.Context) (Stored, error) {
	inv, err := s.inventory(ctx)
	if err != nil {
		return Stored{}, err
	}
	b, err := s.take(ctx, inv)
	if err == nil {
		s.prune(ctx, inv)
	}
	s.report(ctx, inv)
	return b, err
}

// Delete removes a backup of any cluster. The error matches fs.ErrNotExist if the storage has no backup with that name.
func (s *Schedule) Delete(ctx context.Context, name string) error {
	inv, err := s.inventory(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(inv.all, named(name)) {
		return fmt.Errorf("the backup %q: %w", name, fs.ErrNotExist)
	}
	err = s.remove(ctx, inv, name)
	s.report(ctx, inv)
	return err
}

// take adds a regular backup to the storage and to inv.
func (s *Schedule) take(ctx context.Context, inv *inventory) (Stored, error) {
	b, err := nextName(ctx, inv.cluster(), inv.all)
	if err != nil {
		return Stored{}, err
	}
	if s.lacksAccessChange(inv) {
		_ = s.noteAccess(ctx, inv, accessRecord{Since: b.Name}) // a failure only causes an extra backup
	}
	return s.put(ctx, inv, b)
}

func (s *Schedule) put(ctx context.Context, inv *inventory, b Stored) (Stored, error) {
	b, err := save(ctx, s.Storage, b, s.Write)
	s.record(ctx, &s.upload, attempt{last(inv.own()), err})
	if err != nil {
		return Stored{}, err
	}
	inv.all = append(inv.all, b)
	slices.SortFunc(inv.all, byName)
	s.Saved(b)
	return b, nil
}

// prune deletes the surplus, unless the newest backup is unusable. A backup that cannot be deleted does not protect the others.
func (s *Schedule) prune(ctx context.Context, inv *inventory) {
	if len(inv.surplus(s.Keep)) > 0 && s.isUnusable(ctx, last(inv.own())) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout) // a long backlog must not delay the next backup
	defer cancel()
	var failed attempt
	for _, b := range inv.surplus(s.Keep) {
		if err := s.remove(ctx, inv, b.Name); err != nil && failed.err == nil {
			failed = attempt{b, err}
		}
	}
	s.record(ctx, &s.deletion, failed)
}

func (s *Schedule) remove(ctx context.Context, inv *inventory, name string) error {
	err := remove(ctx, s.Storage, name)
	if err == nil {
		inv.all = slices.DeleteFunc(inv.all, named(name))
	}
	return err
}
