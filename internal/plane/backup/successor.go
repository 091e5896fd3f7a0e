package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// reachTimeout is how long an unresponsive storage can delay a start.
const reachTimeout = 15 * time.Second

// Successor returns a backup of a cluster that was restored from this one, directly or not, unless this cluster has a newer backup.
// The result is zero if there is none. An error means that there may be one.
func (s *Schedule) Successor(ctx context.Context) (Stored, error) {
	listing, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	inv, err := s.inventory(listing)
	if err != nil {
		return Stored{}, err
	}
	return s.successor(ctx, inv)
}

func (s *Schedule) successor(ctx context.Context, inv *inventory) (Stored, error) {
	var unrelated []string
	var unreadable error
	for _, b := range slices.Backward(inv.rivals()) {
		if slices.Contains(unrelated, b.Cluster) {
			continue
		}
		switch lineage, err := s.lineageOf(ctx, b); {
		case errors.Is(err, errStalled) || ctx.Err() != nil:
			return Stored{}, errors.Join(err, ctx.Err())
		case err != nil: // an older backup of that cluster has the same lineage
			unreadable = err
		case slices.Contains(lineage, inv.cluster()):
			return b, nil
		default:
			unrelated = append(unrelated, b.Cluster)
		}
	}
	return Stored{}, unreadable
}

// lineageOf reads a whole backup into memory, because the lineage is a key of its store.
func (s *Schedule) lineageOf(ctx context.Context, b Stored) (lineage []string, err error) {
	err = download(ctx, s.Storage, b.Name, func(ctx context.Context, r io.Reader) error {
		_, err := readIntoMemory(ctx, r, Options{Passphrase: s.Passphrase}, func(restored *store.Store, _ string) error {
			stored, _, err := restored.Get(ctx, []byte(lineageKey))
			lineage = strings.Fields(string(stored.Value))
			return err
		})
		return err
	})
	return lineage, err
}
