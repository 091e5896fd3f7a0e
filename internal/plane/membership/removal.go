package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/store"
)

// removedKeys has the addresses of the members that an operator has removed. A replica that has lost its disk has nothing else by which
// it could be recognized.
const removedKeys = "/keelson/members/removed/"

// ErrRemoved is the Refusal of a replica at such an address.
const ErrRemoved = Refusal(`an operator has removed the member at this address, so the secret does not let it back: start it once with ` +
	`CAHash and a Token from MemberToken or "token create member"`)

func removedKey(address string) []byte { return []byte(removedKeys + address) }

// exclude records that a member is about to be removed. It comes first, so that no crash leaves a removal without its record.
func exclude(ctx context.Context, s *store.Store, name string) (address string, _ error) {
	members, err := s.Members(ctx)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(members, named(name))
	if i < 0 {
		return "", fmt.Errorf("%w: %q was just removed by another request", ErrNotFound, name)
	}

	put := &store.PutRequest{Key: removedKey(members[i].Addr), Value: []byte(name)}
	_, err = s.Txn(ctx, store.Txn{Then: []store.Op{{Put: put}}, UseReserve: true})
	return members[i].Addr, err
}

// Readmit lets replicas join at an address again.
func Readmit(ctx context.Context, s *store.Store, address string) error {
	_, err := s.Delete(ctx, store.DeleteRequest{Key: removedKey(address)})
	return err
}

// Vacate makes room for a replica that is known to be at its address. A silent voter with another name at that address has lost its disk,
// so a quorum of the others removes it. Vacate returns that voter's name, or "".
func Vacate(ctx context.Context, s *store.Store, req Request) (replaced string, _ error) {
	members, err := s.Members(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range members {
		if !m.Voter || m.Addr != req.Address || m.Name == req.Name {
			continue
		}
		if m.Known { // it is moving, or the address leads to two machines; after a real loss, this ends within seconds
			return "", fmt.Errorf("%s is listed at %s, and still runs: stop it, or give each member an address of its own", m.Name, m.Addr)
		}
		if err := s.RemoveMember(ctx, m.Name); err != nil { // no Refusal: the others may be back soon
			return "", fmt.Errorf("cannot remove %s, which was at %s: %w", m.Name, m.Addr, err)
		}
		replaced = m.Name
	}

	// This comes last, so that it sees the record of an operator who has removed the voter first.
	_, removed, err := s.Get(ctx, removedKey(req.Address))
	if removed {
		err = errors.Join(ErrRemoved, err)
	}
	return replaced, err
}
