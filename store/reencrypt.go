package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/snapshots"
)

// Reencrypt asks the keyring for its current key and has everything that this member keeps on disk encrypted with it:
// the state is written as a new snapshot, and what came before is dropped from Raft's log and the older snapshots. When
// it returns nil the member needs no other key any more. Other members that are behind may have to be sent the
// snapshot. What the log store's files hold besides may have old entries in it, until it is used again or CompactFiles has run. It fails with ErrKey, or with
// ErrConfig if there is no keyring or no directory.
func (s *Store) Reencrypt(ctx context.Context) error {
	d := s.durable()
	if d == nil || d.files == nil || s.cfg.Keys == nil {
		return &Error{Op: "reencrypt", Err: fmt.Errorf("%w: Dir and Keys must be set", ErrConfig)}
	}
	select {
	case d.replacing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}

	// A snapshot cannot be canceled, so the work keeps its turn after the caller has left.
	done := make(chan error, 1)
	go func() {
		defer func() { <-d.replacing }()
		done <- d.reencrypt(ctx)
	}()
	select {
	case err := <-done:
		if err == nil {
			return nil
		}
		return cmp.Or[error](ctx.Err(), &Error{Op: "reencrypt", Err: err})
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reencryptTries is how often a snapshot that Raft takes by itself may come in between.
const reencryptTries = 5

func (d *durable) reencrypt(ctx context.Context) error {
	if err := d.files.Seal.Rotate(ctx); err != nil {
		return err
	}
	for try := 1; ; try++ {
		// An entry that changes nothing: this one, and what follows, is encrypted with the new key.
		if _, err := d.store.propose(ctx, "reencrypt", command{kind: commandOpen, cluster: d.store.current.Load().cluster}); err != nil {
			return err
		}
		err := d.replaceLog(1)
		if err == nil {
			break
		}
		if !errors.Is(err, raft.ErrNothingNewToSnapshot) || try == reencryptTries {
			return err
		}
	}
	d.dropOlderSnapshots()
	return d.onlyCurrent()
}

// FormerKeys names the keys, beside the keyring's current one, that this member's files need, in order; an empty name stands for what is not
// encrypted. When there are none, Reencrypt has nothing to do and the current key is enough. It reads the log and the snapshots' headers, and fails as
// Reencrypt does.
func (s *Store) FormerKeys(ctx context.Context) ([]string, error) {
	d := s.durable()
	if d == nil || d.files == nil || s.cfg.Keys == nil {
		return nil, &Error{Op: "former keys", Err: fmt.Errorf("%w: Dir and Keys must be set", ErrConfig)}
	}
	current, err := keys{s.cfg.Keys}.Current(ctx)
	if err != nil {
		return nil, &Error{Op: "former keys", Err: err}
	}
	former := map[string]bool{}
	note := func(_ uint64, key string) error {
		former[key] = former[key] || key != current.ID
		return ctx.Err()
	}
	err = d.files.SealedWith(note)
	if files, ok := d.snapshots.(*snapshots.Files); ok {
		err = errors.Join(err, files.SealedWith(note))
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, &Error{Op: "former keys", Err: err}
	}
	maps.DeleteFunc(former, func(_ string, is bool) bool { return !is })
	return slices.Sorted(maps.Keys(former)), nil
}

// onlyCurrent returns an error if an entry of the log is not encrypted with the current key.
func (d *durable) onlyCurrent() error {
	current := d.files.Seal.CurrentKey()
	return d.files.SealedWith(func(i uint64, key string) error {
		switch key {
		case current:
			return nil
		case "":
			return fmt.Errorf("%w: entry %d is still not encrypted", ErrKey, i)
		}
		return &KeyError{key, fmt.Errorf("still needed for entry %d", i)}
	})
}
