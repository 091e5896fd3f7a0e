package clusterpki

import (
	"bytes"
	"context"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/store"
)

// accountKeysKey is the store key of the service account signing keys.
var accountKeysKey = []byte("/keelson/authority/accounts.key")

// AccountKeys are the keys that sign the tokens of service accounts and units. All control planes of a store share them.
type AccountKeys struct {
	store *store.Store

	mu       sync.Mutex
	revision int64 // of keys; 0: not read yet
	keys     []serviceaccount.Key
}

// NewAccountKeys returns the keys kept in s.
func NewAccountKeys(s *store.Store) *AccountKeys { return &AccountKeys{store: s} }

// Read returns the keys, newest first. It needs quorum only to create the first key.
func (a *AccountKeys) Read(ctx context.Context) ([]serviceaccount.Key, error) {
	if keys, err := a.Known(ctx); err != nil || len(keys) > 0 {
		return keys, err
	}
	return a.change(ctx, func(keys []serviceaccount.Key) ([]serviceaccount.Key, error) {
		if len(keys) > 0 {
			return keys, nil // another was quicker
		}
		key, err := serviceaccount.GenerateKey()
		return []serviceaccount.Key{key}, err
	})
}

// Known returns the keys that this member has, which may be none.
func (a *AccountKeys) Known(ctx context.Context) ([]serviceaccount.Key, error) {
	res, err := a.store.Range(ctx, store.RangeRequest{Key: accountKeysKey, Serializable: true})
	if err != nil || len(res.KVs) == 0 {
		return nil, err
	}
	return a.parse(res.KVs[0])
}

func (a *AccountKeys) parse(kv store.KV) ([]serviceaccount.Key, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.revision != kv.ModRevision {
		keys, err := serviceaccount.ParseKeys(kv.Value)
		if err != nil {
			return nil, err
		}
		a.keys, a.revision = keys, kv.ModRevision
	}
	return a.keys, nil
}

// change replaces the keys by what make answers for them.
func (a *AccountKeys) change(ctx context.Context, make func([]serviceaccount.Key) ([]serviceaccount.Key, error)) ([]serviceaccount.Key, error) {
	for {
		kv, found, err := a.store.Get(ctx, accountKeysKey)
		if err != nil {
			return nil, err
		}
		var keys []serviceaccount.Key
		if found {
			if keys, err = a.parse(kv); err != nil {
				return nil, err
			}
		}
		if keys, err = make(keys); err != nil {
			return nil, err
		}
		var value bytes.Buffer
		for _, k := range keys {
			data, err := k.PEM()
			if err != nil {
				return nil, err
			}
			value.Write(data)
		}
		if found && bytes.Equal(value.Bytes(), kv.Value) {
			return keys, nil
		}
		res, err := a.store.Txn(ctx, store.Txn{
			Compares: []store.Compare{{Key: accountKeysKey, Target: store.CompareMod, Number: kv.ModRevision}}, // 0: there is none
			Then:     []store.Op{{Put: &store.PutRequest{Key: accountKeysKey, Value: value.Bytes()}}},
		})
		if err != nil || res.Succeeded {
			return keys, err
		}
	}
}

// Rotate adds a new signing key and retains the newest keep of the previous ones.
func (a *AccountKeys) Rotate(ctx context.Context, keep int) error {
	key, err := serviceaccount.GenerateKey()
	if err != nil {
		return err
	}
	_, err = a.change(ctx, func(keys []serviceaccount.Key) ([]serviceaccount.Key, error) {
		return append([]serviceaccount.Key{key}, keys[:min(max(keep, 0), len(keys))]...), nil
	})
	return err
}
