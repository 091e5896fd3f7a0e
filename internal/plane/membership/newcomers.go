package membership

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// newcomerKeys is followed by the name of a member that agents and nodes may not know yet. The key expires with a lease, so that no
// two clocks are compared.
const newcomerKeys = "/keelson/members/newcomers/"

// discoveryTime is how long a machine can take to find a new member. An agent of release 81e41234 waits for a heartbeat and then for
// its next poll, each up to 30 seconds.
const discoveryTime = time.Minute

// errUndiscovered means that stopping a member now could leave machines without the address of any other.
var errUndiscovered = errors.New("agents and nodes may not know the other members yet, which takes up to a minute after one has joined")

// MarkNewcomer records that the store's own member has just published its address.
func MarkNewcomer(ctx context.Context, s *store.Store) error {
	lease, err := s.GrantFromReserve(ctx, discoveryTime)
	if err != nil {
		return err
	}
	put := store.PutRequest{Key: []byte(newcomerKeys + s.Name()), Lease: lease.ID}
	_, err = s.Txn(ctx, store.Txn{Then: []store.Op{{Put: &put}}, UseReserve: true})
	return err
}

// WatchNewcomers calls arrived after members were marked, until ctx is canceled or the watch fails.
func WatchNewcomers(ctx context.Context, s *store.Store, arrived func()) error {
	w, err := s.Watch(ctx, store.WatchRequest{Key: []byte(newcomerKeys), End: store.PrefixEnd([]byte(newcomerKeys))})
	if err != nil {
		return err
	}
	defer w.Close()
	var known []string
	for err == nil {
		current := newcomers(ctx, s)
		if slices.ContainsFunc(current, func(name string) bool { return name != s.Name() && !slices.Contains(known, name) }) {
			arrived()
		}
		known = current
		_, err = w.Next(ctx)
	}
	return err
}

// newcomers needs no quorum. It returns none if this member's store has failed, which List reports.
func newcomers(ctx context.Context, s *store.Store) (names []string) {
	marked, _ := s.Range(ctx, store.RangeRequest{Key: []byte(newcomerKeys), End: store.PrefixEnd([]byte(newcomerKeys)), Serializable: true})
	for _, kv := range marked.KVs {
		names = append(names, strings.TrimPrefix(string(kv.Key), newcomerKeys))
	}
	return names
}

// checkDiscovery returns errUndiscovered if a member is the only serving voter that all machines are sure to know.
func checkDiscovery(all []Member, name string, newcomers []string) error {
	var known []string
	for _, m := range all {
		serving := m.Healthy || m.Problem == slowDisk || m.Problem == catchingUp
		if m.Voter && serving && !slices.Contains(newcomers, m.Name) {
			known = append(known, m.Name)
		}
	}
	if len(newcomers) > 0 && slices.Equal(known, []string{name}) {
		return errUndiscovered
	}
	return nil
}
