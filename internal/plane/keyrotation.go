package plane

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn"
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

// serveKeyRotation begins a rotation, or reports on the latest.
func (c *Core) serveKeyRotation(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	if r.Method == http.MethodPost {
		if c.Dir == "" {
			return nil, fmt.Errorf("%w: this control plane keeps its data in memory, and so has no encryption key", clusterpki.ErrNotNow)
		}
		name := time.Now().UTC().Format(time.DateOnly) + "-" + rand.Text()[:6]
		results := store.DeleteRequest{Key: []byte(keyResultKeys), End: store.PrefixEnd([]byte(keyResultKeys))}
		request := store.PutRequest{Key: []byte(keyRequestKey), Value: []byte(name)}
		if _, err := c.Store.Txn(ctx, store.Txn{Then: []store.Op{{Delete: &results}, {Put: &request}}}); err != nil {
			return nil, err
		}
		c.record(r, user, "began to rotate the encryption keys", "rotation", name)
	}
	status, err := c.Store.Status(ctx)
	if err != nil {
		return nil, err
	}
	var rotation adminapi.KeyRotation
	for _, m := range status.Members {
		m.Name = cmp.Or(m.Name, store.FirstMember)
		requested, result, err := c.keyRotationOf(ctx, m.Name)
		if err != nil {
			return nil, err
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
func (c *Core) keyRotationOf(ctx context.Context, member string) (request store.KV, result keyResult, err error) {
	if request, _, err = c.Store.Get(ctx, []byte(keyRequestKey)); err != nil {
		return request, result, err
	}
	kv, _, err := c.Store.Get(ctx, []byte(keyResultKeys+member))
	_ = json.Unmarshal(kv.Value, &result) // an unreadable result counts as none
	return request, result, err
}

// followKeyRotations rotates this member's key whenever that is requested, until the control plane stops.
func (c *Core) followKeyRotations(ctx context.Context) {
	if c.Dir != "" {
		c.newGroup(ctx).Go("key rotation", c.watchKeyRequests)
	}
}

func (c *Core) watchKeyRequests(ctx context.Context) error {
	client.Follow(ctx, func(ctx context.Context) error {
		w, err := c.Store.Watch(ctx, store.WatchRequest{Key: []byte(keyRequestKey)})
		if err != nil {
			return err
		}
		defer w.Close()
		for err == nil {
			if err = c.rotateKeyIfRequested(ctx); err == nil {
				_, err = w.Next(ctx)
			}
		}
		return err
	}, func(err error) {
		c.log.Debug("cannot follow rotations of the encryption key; retrying", zap.Error(err))
	})
	return nil
}

// rotateKeyIfRequested records a failure instead of retrying it, since each attempt rewrites the whole store.
func (c *Core) rotateKeyIfRequested(ctx context.Context) error {
	request, result, err := c.keyRotationOf(ctx, c.memberName())
	if err != nil || result.Rotation == string(request.Value) || len(request.Value) == 0 {
		return err
	}
	result = keyResult{Rotation: string(request.Value)}
	if result.Key, err = c.rotateKey(ctx, result.Rotation); ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		result.Error = err.Error()
		c.log.Error("cannot rotate the encryption key", zap.Error(err))
	}
	value, err := json.Marshal(result)
	if err == nil {
		_, err = c.Store.Put(ctx, store.PutRequest{Key: []byte(keyResultKeys + c.memberName()), Value: value})
	}
	return err
}

// rotateKey returns the name of the key that this member's files have afterwards.
func (c *Core) rotateKey(ctx context.Context, name string) (string, error) {
	if c.cfg.Keys == nil {
		return name, clusterpki.RotateStoreKey(ctx, c.Store, filepath.Join(c.Dir, backup.KeysFile), name)
	}
	current, err := c.cfg.Keys.Current(ctx) // the application creates and deletes these
	if err != nil {
		return "", err
	}
	return current.ID, c.Store.Reencrypt(ctx)
}
