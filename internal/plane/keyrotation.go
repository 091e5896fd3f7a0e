package plane

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/store"
)

// Each member has its own encryption key, so a rotation is a request in the store. A member that is down handles it when it returns.
const (
	keyRequestKey = "/keelson/key-rotation/request"  // its value names the rotation, and the keys that it creates
	keyResultKeys = "/keelson/key-rotation/results/" // followed by a member's name; the value is a keyResult
)

// keyResult is the outcome of a rotation on one member.
type keyResult struct {
	Rotation string `json:"rotation"`
	Key      string `json:"key,omitempty"`
	Error    string `json:"error,omitempty"`
}

// keyRotator is one member's part in rotations. It is safe for concurrent use.
type keyRotator struct {
	Store  *store.Store
	Dir    string        // the data directory; empty without one
	Keys   store.Keyring // the application's; nil for the key file in Dir
	Logger *zap.Logger
}

// Begin requests a rotation on all members, and returns its name.
func (r *keyRotator) Begin(ctx context.Context) (string, error) {
	if r.Dir == "" {
		return "", fmt.Errorf("%w: this control plane keeps its data in memory, and so has no encryption key", clusterpki.ErrNotNow)
	}
	name := time.Now().UTC().Format(time.DateOnly) + "-" + rand.Text()[:6]
	results := store.DeleteRequest{Key: []byte(keyResultKeys), End: store.PrefixEnd([]byte(keyResultKeys))}
	request := store.PutRequest{Key: []byte(keyRequestKey), Value: []byte(name)}
	_, err := r.Store.Txn(ctx, store.Txn{Then: []store.Op{{Delete: &results}, {Put: &request}}})
	return name, err
}

// Status reports how far each member has got with the latest rotation.
func (r *keyRotator) Status(ctx context.Context) (rotation adminapi.KeyRotation, _ error) {
	status, err := r.Store.Status(ctx)
	if err != nil {
		return adminapi.KeyRotation{}, err
	}
	for _, m := range status.Members {
		m.Name = cmp.Or(m.Name, store.FirstMember)
		requested, result, err := r.keyRotationOf(ctx, m.Name)
		if err != nil {
			return adminapi.KeyRotation{}, err
		}
		state := adminapi.MemberKey{Name: m.Name}
		if result.Rotation == string(requested.Value) {
			state.Done, state.Key, state.Error = result.Error == "", result.Key, result.Error
		}
		rotation.Members = append(rotation.Members, state)
	}
	return rotation, nil
}

// keyRotationOf returns the latest request and a member's latest result. Either is zero if there is none.
func (r *keyRotator) keyRotationOf(ctx context.Context, member string) (request store.KV, result keyResult, err error) {
	if request, _, err = r.Store.Get(ctx, []byte(keyRequestKey)); err != nil {
		return request, result, err
	}
	kv, _, err := r.Store.Get(ctx, []byte(keyResultKeys+member))
	_ = json.Unmarshal(kv.Value, &result) // an unreadable result counts as none
	return request, result, err
}

// Run rotates this member's key whenever that is requested, until ctx is canceled. It needs a Dir.
func (r *keyRotator) Run(ctx context.Context) error {
	client.Follow(ctx, func(ctx context.Context) error {
		w, err := r.Store.Watch(ctx, store.WatchRequest{Key: []byte(keyRequestKey)})
		if err != nil {
			return err
		}
		defer w.Close()
		for err == nil {
			if err = r.rotateKeyIfRequested(ctx); err == nil {
				_, err = w.Next(ctx)
			}
		}
		return err
	}, func(err error) {
		r.Logger.Debug("cannot follow rotations of the encryption key; retrying", zap.Error(err))
	})
	return nil
}

// rotateKeyIfRequested records a failure instead of retrying it, since each attempt rewrites the whole store.
func (r *keyRotator) rotateKeyIfRequested(ctx context.Context) error {
	request, result, err := r.keyRotationOf(ctx, r.memberName())
	if err != nil || result.Rotation == string(request.Value) || len(request.Value) == 0 {
		return err
	}
	result = keyResult{Rotation: string(request.Value)}
	if result.Key, err = r.rotateKey(ctx, result.Rotation); ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		result.Error = err.Error()
		r.Logger.Error("cannot rotate the encryption key", zap.Error(err))
	}
	value, err := json.Marshal(result)
	if err == nil {
		_, err = r.Store.Put(ctx, store.PutRequest{Key: []byte(keyResultKeys + r.memberName()), Value: value})
	}
	return err
}

// rotateKey returns the name of the key that this member's files have afterwards.
func (r *keyRotator) rotateKey(ctx context.Context, name string) (string, error) {
	if r.Keys == nil {
		return name, clusterpki.RotateStoreKey(ctx, r.Store, filepath.Join(r.Dir, backup.KeysFile), name)
	}
	current, err := r.Keys.Current(ctx) // the application creates and deletes these
	if err != nil {
		return "", err
	}
	return current.ID, r.Store.Reencrypt(ctx)
}

func (r *keyRotator) memberName() string { return cmp.Or(r.Store.Name(), store.FirstMember) }
