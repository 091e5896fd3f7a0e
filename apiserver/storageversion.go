package apiserver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/storageversion"
	"github.com/keelson-dev/keelson/store"
)

// migrationKey is written when a migration begins. A held write compares it, so that it cannot land behind the migration.
const migrationKey = "/keelson/migration"

// isApplicationKind reports whether the application's binary defines the versions of a kind, rather than Keelson or a CRD.
func isApplicationKind(k *kind.Kind) bool { return k.Custom == nil && !upstreamGroup(k.Group) }

// mayBeHeld reports whether other members can keep a kind from being stored in its declared version. See package storageversion.
func (s *Server) mayBeHeld(k *kind.Kind) bool {
	return len(k.Former) > 0 && isApplicationKind(k) && private.Of(&s.cfg).PublishesKinds
}

// versionCounts has the number of objects in each version, with nil for the declared one. It is nil for a kind that cannot be held.
type versionCounts map[*kind.Kind]int

func (c *cache) newVersionCounts() versionCounts {
	if !c.mayBeHeld {
		return nil
	}
	return versionCounts{}
}

// replace counts a change of one object. Either entry may be nil.
func (v versionCounts) replace(old, now *entry) {
	if v == nil {
		return
	}
	if now != nil {
		v[now.former]++
	}
	if old != nil {
		if v[old.former]--; v[old.former] == 0 {
			delete(v, old.former)
		}
	}
}

// versionState returns what this member knows at present about the versions of the cache's kind.
func (c *cache) versionState(ctx context.Context) (storageversion.State, error) {
	status, err := c.server.store.Status(ctx)
	state := storageversion.State{Declared: c.kind.APIVersion(), Others: storageversion.Others(status, c.kind)}
	for _, k := range c.kind.Former {
		if k.Hub.From != nil {
			state.Writable = append(state.Writable, k.APIVersion())
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for k := range c.counts {
		if k == nil {
			k = c.kind
		}
		state.Stored = append(state.Stored, k.APIVersion())
	}
	return state, err
}

// hold makes one write store its object in a former version.
type hold struct {
	declared, version *kind.Kind
	member            string // which does not read the declared version
	fence             *entry // migrationKey, as it was before the members were read
}

// hold returns nil if a write stores the declared version.
func (c *cache) hold(ctx context.Context) (*hold, error) {
	if !c.mayBeHeld || c.server.store.Name() == "" {
		return nil, nil
	}
	c.mu.Lock()
	switched := c.counts[nil] > 0
	c.mu.Unlock()
	if switched {
		return nil, nil
	}

	// This read is linearizable, so the members and the objects below are at least as new as the fence.
	fence, _, err := c.server.store.Get(ctx, []byte(migrationKey))
	if err != nil {
		return nil, storeError(err)
	}
	if err := c.server.feed.wait(ctx, c.server.store.Position().Revision); err != nil {
		return nil, err
	}
	state, err := c.versionState(ctx)
	if err != nil {
		return nil, err
	}
	version, member := state.Choose()
	if version == state.Declared {
		return nil, nil
	}
	at := slices.IndexFunc(c.kind.Former, func(k *kind.Kind) bool { return k.APIVersion() == version })
	return &hold{declared: c.kind, version: c.kind.Former[at], member: member, fence: &entry{key: migrationKey, rev: fence.ModRevision}}, nil
}

// encode returns the stored form of an object of the declared version. It rejects an object that would be read back as another.
func (h *hold) encode(ctx context.Context, obj kind.Instance) ([]byte, error) {
	reject := func(at *field.Path, problem string) error {
		return invalid(h.declared, obj.GetName(), field.ErrorList{field.Forbidden(at, fmt.Sprintf(
			"%s, in which %s are stored until every member reads %s: upgrade or remove the member %s",
			problem, h.declared, h.declared.Version, h.member))})
	}
	if h.version.Hub.From == nil {
		return nil, reject(field.NewPath("apiVersion"), "this binary has no conversion to "+h.version.Version)
	}
	raw, read, err := h.roundTrip(ctx, obj)
	if err != nil {
		return nil, reject(field.NewPath("apiVersion"), fmt.Sprintf("%v; the object must be convertible to %s", err, h.version.Version))
	}

	want, err := h.asRead(h.declared.Copy(obj))
	if err != nil {
		return nil, err
	}
	got, err := h.asRead(read)
	if err != nil {
		return nil, err
	}
	if lost := storageversion.Loss(want, got); lost != nil {
		return nil, reject(lost, "this value would be lost in "+h.version.Version)
	}
	return raw, nil
}

// roundTrip encodes an object in the held version, and decodes it again.
func (h *hold) roundTrip(ctx context.Context, obj kind.Instance) (raw []byte, read kind.Instance, err error) {
	converted, err := h.version.FromStored(ctx, []kind.Instance{h.declared.Copy(obj)})
	if err != nil {
		return nil, nil, err
	}
	if raw, err = h.version.Encode(converted[0]); err != nil {
		return nil, nil, err
	}
	read, _, err = h.declared.DecodeStored(ctx, raw)
	return raw, read, err
}

// asRead defaults an object in place, as every read does, and returns its JSON value.
func (h *hold) asRead(obj kind.Instance) (map[string]any, error) {
	if h.declared.Default != nil {
		h.declared.Default(obj)
	}
	value, err := h.declared.EncodeMap(obj)
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	return value, nil
}

// awaitMembers waits until no member stores the kind in another version any more, and the cache has all objects that were.
func (c *cache) awaitMembers(ctx context.Context) error {
	s := c.server
	if !c.mayBeHeld || s.store.Name() == "" {
		return nil
	}
	for logged := ""; ; {
		state, err := c.versionState(context.WithoutCancel(ctx)) // the error below names the member
		if err != nil {
			return err
		}
		member := state.Awaited()
		if member == "" {
			break
		}
		if member != logged {
			logged = member
			s.log.Info("the migration waits until every member has the same storage version",
				zap.Stringer("kind", c.kind), zap.String("version", c.kind.Version), zap.String("member", member))
			storageversion.ReportWait(ctx)
		}
		select {
		case <-time.After(time.Second):
		case <-s.stopped:
			return unavailable("the server has been stopped")
		case <-ctx.Done():
			return fmt.Errorf("apiserver: migrate %s: the member %s does not store %s yet, upgrade or remove it: %w",
				c.kind, member, c.kind.Version, ctx.Err())
		}
	}

	// A write that was held a moment ago may still be on its way.
	for {
		_, err := s.commit(ctx, store.Txn{Then: []store.Op{{Put: &store.PutRequest{Key: []byte(migrationKey)}}}, UseReserve: true})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !apierrors.IsTimeout(err) { // as during a leader election
			return err
		}
	}
}
