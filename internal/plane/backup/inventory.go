package backup

import (
	"context"
	"slices"
	"strings"
	"time"
)

// inventory is the content of a storage, as one cluster sees it. All lists have the oldest first.
type inventory struct {
	all     []Stored
	lineage []string // the clusters that this one was restored from, and then its own name
	finals  []string // the value of finalsKey, and accessRecord.Extras
	access  accessRecord
}

// inventory lists the storage. It needs no quorum.
func (s *Schedule) inventory(ctx context.Context) (*inventory, error) {
	all, err := List(ctx, s.Storage)
	if err != nil {
		return nil, err
	}
	view, err := s.Store.SerializableView()
	if err != nil {
		return nil, err
	}
	words := func(key string) []string {
		stored, _ := view.Get([]byte(key))
		return strings.Fields(string(stored.Value))
	}
	lineage := append(words(lineageKey), ClusterName(s.Store.Position().ClusterID))
	inv := &inventory{all: all, lineage: lineage, finals: words(finalsKey)}
	return inv, s.readAccess(view, inv)
}

func (inv *inventory) cluster() string { return last(inv.lineage) }

func (inv *inventory) where(match func(Stored) bool) []Stored {
	return slices.DeleteFunc(slices.Clone(inv.all), func(b Stored) bool { return !match(b) })
}

// own returns this cluster's backups. Those dated in the future, by a wrong clock, neither count nor are deleted.
func (inv *inventory) own() []Stored {
	return inv.where(func(b Stored) bool { return b.Cluster == inv.cluster() && !b.Time.After(time.Now()) })
}

// regular returns this cluster's backups that were taken neither at a stop nor by takeExtra.
func (inv *inventory) regular() []Stored { return slices.DeleteFunc(inv.own(), inv.isFinal) }

func (inv *inventory) isFinal(b Stored) bool { return slices.Contains(inv.finals, b.Name) }

// rivals returns the backups of clusters outside the lineage that are at least as new as this cluster's newest.
func (inv *inventory) rivals() []Stored {
	newest := last(inv.own())
	return inv.where(func(b Stored) bool { return !slices.Contains(inv.lineage, b.Cluster) && !b.Time.Before(newest.Time) })
}

// surplus returns this cluster's backups that are older than the newest keep regular ones, and the final backups that a later one has
// replaced. Final ones do not count, or a few restarts would displace several days of backups.
func (inv *inventory) surplus(keep int) []Stored {
	var oldestKept Stored
	if regular := inv.regular(); len(regular) >= keep {
		oldestKept = regular[len(regular)-keep]
	}
	newestFinal := last(slices.DeleteFunc(inv.own(), func(b Stored) bool { return !inv.isFinal(b) }))
	return inv.where(func(b Stored) bool {
		return (b.Cluster == inv.cluster() && b.Time.Before(oldestKept.Time)) || (inv.isFinal(b) && b.Time.Before(newestFinal.Time))
	})
}

func named(name string) func(Stored) bool {
	return func(b Stored) bool { return b.Name == name }
}

// last returns the last element, or the zero value for an empty list.
func last[T any](list []T) (item T) {
	if len(list) > 0 {
		item = list[len(list)-1]
	}
	return item
}
