package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"
)

// State is a member's view of a storage. If the storage cannot be listed, it has only Failure.
type State struct {
	All     []Stored // of all clusters, the oldest first
	Lineage []string // the clusters that this one was restored from, and then its own name
	Newest  Stored   // of this cluster; zero if there is none

	Failure   error // why backups are not being stored
	Retention error // why there are more backups than Keep
	Restore   error // why a restore of the newest would fail, or would not bring this cluster back
}

// attempt is the result of this member's latest operation of one type. It counts for as long as the storage shows that it matters, so a
// problem neither ends with an inspection that had nothing to do, nor outlasts a repair by another member or the operator.
type attempt struct {
	backup Stored // that was read or deleted; for an upload, the newest before it
	err    error
}

// record keeps an attempt, unless the caller has canceled it.
func (s *Schedule) record(ctx context.Context, into *attempt, a attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !errors.Is(ctx.Err(), context.Canceled) {
		*into = a
	}
}

// Inspect lists the storage, and reports and returns its state.
func (s *Schedule) Inspect(ctx context.Context) (State, error) {
	inv, err := s.inventory(ctx)
	if err != nil {
		return State{}, err
	}
	s.report(ctx, inv)
	return s.state(inv), nil
}

func (s *Schedule) report(ctx context.Context, inv *inventory) {
	if ctx.Err() == nil {
		s.Report(ctx, s.state(inv))
	}
}

func (s *Schedule) state(inv *inventory) State {
	state := State{All: inv.all, Lineage: inv.lineage, Newest: last(inv.own())}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !state.Newest.Time.After(s.upload.backup.Time) {
		state.Failure = s.upload.err
	}
	if surplus := inv.surplus(s.Keep); len(surplus) > 0 && s.deletion.err != nil {
		state.Retention = fmt.Errorf("the storage has %d more than it should keep: %w", len(surplus), s.deletion.err)
	}
	if s.verification.backup == state.Newest && s.verification.err != nil {
		state.Restore = fmt.Errorf("the newest backup is unusable: %w", s.verification.err)
	} else if s.Restores {
		state.Restore = inv.checkRestore()
	}
	return state
}

// checkRestore applies the rules of RestoreNewest to the names of the backups. A cluster's first backup is always due, so an empty
// storage is a problem only once an upload has failed.
func (inv *inventory) checkRestore() error {
	if len(inv.all) == 0 {
		return nil
	}
	generation := slices.Index(inv.lineage, last(inv.all).Cluster)
	if generation < 0 {
		return fmt.Errorf("the newest backup, %s, is of another cluster than this one (%s): if that is its successor, this control plane "+
			"serves old data and must be stopped; otherwise %s", last(inv.all).Name, inv.cluster(), separateAdvice)
	}
	_, err := newest(inv.all, time.Now())
	if err == nil {
		err = requireLineage(inv.all, inv.lineage[:generation+1])
	}
	if err != nil {
		return fmt.Errorf("a start with an empty data directory would fail: %w", err)
	}
	return nil
}

// verify reads a backup back, which shows corruption, a changed passphrase and missing permissions. It downloads each only once.
func (s *Schedule) verify(ctx context.Context, b Stored) {
	s.mu.Lock()
	previous := s.verification
	s.mu.Unlock()
	if b.Name == "" || (b == previous.backup && !errors.As(previous.err, new(transferError))) {
		return
	}
	err := download(ctx, s.Storage, b.Name, func(ctx context.Context, r io.Reader) error { return checkIntegrity(ctx, r, s.Passphrase) })
	if !errors.Is(err, fs.ErrNotExist) { // a newer one has replaced it meanwhile
		s.record(ctx, &s.verification, attempt{b, err})
	}
}

// isUnusable reports whether a backup's content fails verification. One that cannot be downloaded may be fine.
func (s *Schedule) isUnusable(ctx context.Context, b Stored) bool {
	s.verify(ctx, b)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verification.backup == b && s.verification.err != nil && !errors.As(s.verification.err, new(transferError))
}

// isUnencrypted reports whether verify has found that a backup lacks the encryption that the schedule has.
func (s *Schedule) isUnencrypted(b Stored) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verification.backup == b && errors.Is(s.verification.err, ErrUnencrypted)
}
