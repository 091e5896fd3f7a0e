package clusterpki

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/store"
)

// storedCA is the location of a CA in the store.
type storedCA struct {
	store     *store.Store
	cert, key []byte
}

func caIn(s *store.Store, name string) storedCA {
	return storedCA{s, []byte(prefix + name + ".crt"), []byte(prefix + name + ".key")}
}

// errCorrupt marks a stored CA that reading again will not fix.
var errCorrupt = errors.New("the CA in the store is corrupt")

// load returns the CA, or nil if there is none, and the revision at which its certificate was written.
func (s storedCA) load(ctx context.Context) (*authority, int64, error) {
	res, err := s.store.Txn(ctx, store.Txn{Then: []store.Op{{Range: &store.RangeRequest{Key: s.cert}}, {Range: &store.RangeRequest{Key: s.key}}}})
	if err != nil {
		return nil, 0, err
	}
	certs, keys := res.Responses[0].Range.KVs, res.Responses[1].Range.KVs
	switch {
	case len(certs) == 0:
		return nil, 0, nil
	case len(keys) == 0:
		return nil, 0, fmt.Errorf("%w: %s is missing", errCorrupt, s.key)
	}
	ca, err := parseAuthority(certs[0].Value, keys[0].Value)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %s: %w", errCorrupt, s.cert, err)
	}
	return ca, certs[0].ModRevision, nil
}

// agree stores own if the store has no CA, or if replace accepts the stored CA. It returns the CA that is stored afterwards, and writes
// nothing if that is the CA that it found.
func (s storedCA) agree(ctx context.Context, own *authority, replace func(stored *authority) bool) (*authority, error) {
	writes, err := s.writes(own)
	if err != nil {
		return nil, err
	}
	for {
		stored, revision, err := s.load(ctx)
		keepsStored := err == nil && stored != nil && (sameCA(stored, own) || !replace(stored))
		if err != nil || keepsStored {
			return stored, err
		}
		res, err := s.store.Txn(ctx, store.Txn{
			Compares: []store.Compare{{Key: s.cert, Target: store.CompareMod, Number: revision}},
			Then:     writes,
		})
		if err != nil || res.Succeeded {
			return own, err
		}
	}
}

func (s storedCA) writes(ca *authority) ([]store.Op, error) {
	key, err := ca.KeyPEM()
	return []store.Op{put(string(s.cert), ca.fullPEM()), put(string(s.key), key)}, err
}
