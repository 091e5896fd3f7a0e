package membership

import (
	"context"
	"strings"

	"github.com/keelson-dev/keelson/internal/storageversion"
	"github.com/keelson-dev/keelson/store"
)

// unreadableKeys is followed by the name of a member whose binary lacks a version in which objects are stored. The value has the
// binary's storageversion.URL and the problem, each on a line, so that it is void once the member runs another binary.
const unreadableKeys = "/keelson/members/unreadable/"

// PublishUnreadable makes List show the store's own member with a problem, or with none if that is nil. It writes only changes.
func PublishUnreadable(ctx context.Context, s *store.Store, kindsURL string, problem error) error {
	view, err := s.SerializableView()
	if err != nil || s.Name() == "" {
		return err
	}
	key, value := []byte(unreadableKeys+s.Name()), ""
	op := store.Op{Delete: &store.DeleteRequest{Key: key}}
	if problem != nil {
		value = kindsURL + "\n" + problem.Error()
		op = store.Op{Put: &store.PutRequest{Key: key, Value: []byte(value)}}
	}
	if stored, _ := view.Get(key); string(stored.Value) == value {
		return nil
	}
	_, err = s.Txn(ctx, store.Txn{Then: []store.Op{op}, UseReserve: true})
	return err
}

// withUnreadable sets the Failure of the members that have published a problem, and returns them all.
func withUnreadable(s *store.Store, members []store.MemberStatus) []store.MemberStatus {
	view, err := s.SerializableView()
	if err != nil {
		return members // they show the store's own failure
	}
	for i, m := range members {
		stored, _ := view.Get([]byte(unreadableKeys + m.Name))
		if problem, current := strings.CutPrefix(string(stored.Value), storageversion.Published(m)+"\n"); current && m.Failure == "" {
			members[i].Failure = problem
		}
	}
	return members
}
