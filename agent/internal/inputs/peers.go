package inputs

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// peersFile is in the directory of a Stay unit's binding, and holds the last result of Task.Peers.
const peersFile = "peers.json"

// groupView follows the members of one set or gang, for all Readers that have read them.
type groupView struct {
	key     groupKey
	members *controller.Informer[kind.Instance]
	stop    context.CancelFunc
	readers map[*Reader]bool // guarded by Cache.mu
}

type groupKey struct {
	kind             *kind.Kind
	namespace, group string
}

// Peers returns the members of a group, which are shared and read-only, as arrange returns them.
func (r *Reader) Peers(ctx context.Context, group string, arrange func([]kind.Instance) []kind.Instance) ([]kind.Instance, error) {
	view := r.viewGroup(groupKey{r.unit.Kind, r.unit.Namespace, group})
	if view == nil {
		return nil, ErrClosed
	}
	patience, cancel := context.WithTimeout(ctx, inputPatience)
	defer cancel()
	if !view.await(patience, r) {
		if saved := r.loadPeers(); saved != nil {
			return arrange(saved), nil
		}
		if !view.await(ctx, r) {
			return nil, cmp.Or(ctx.Err(), ErrClosed)
		}
	}
	members := arrange(view.members.List())
	r.savePeers(members)
	return members, nil
}

// await reports whether the view has been filled, before ctx is canceled or the Reader is closed.
func (v *groupView) await(ctx context.Context, r *Reader) bool {
	select {
	case <-v.members.Synced():
		return true
	case <-ctx.Done():
	case <-r.closed:
	}
	return rungroup.IsClosed(v.members.Synced())
}

// viewGroup subscribes to a group, and to no other. It returns nil if the Reader is closed.
func (r *Reader) viewGroup(key groupKey) *groupView {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	if r.released {
		return nil
	}
	if view := r.group; view != nil && view.key == key {
		return view
	}
	r.leaveGroup()
	if r.cache.groups[key] == nil {
		r.cache.groups[key] = r.cache.startView(r.unit.AllowPlaceholders(context.Background()), key)
	}
	r.group = r.cache.groups[key]
	r.group.readers[r] = true
	return r.group
}

func (c *Cache) startView(ctx context.Context, key groupKey) *groupView {
	ctx, stop := context.WithCancel(ctx)
	view := &groupView{key: key, stop: stop, readers: map[*Reader]bool{}}
	view.members = controller.NewInformer(c.client, kind.Untyped(key.kind), controller.InformerConfig{
		Namespace: key.namespace, FieldSelector: fields.OneTermEqualSelector(agentapi.GroupField, key.group).String(),
		Logger: c.log,
	})
	view.members.OnChange(func(old, now kind.Instance) { c.wakeReaders(view, cmp.Or(now, old).GetName()) })
	c.running.Go(func() {
		var filling sync.WaitGroup
		defer filling.Wait()
		filling.Go(func() {
			if view.members.Wait(ctx) == nil { // a member that was saved may have gone meanwhile
				c.wakeReaders(view, "")
			}
		})
		_ = view.members.Run(ctx) // fails only if it runs twice
	})
	return view
}

// wakeReaders wakes the loops of Task.Changes after a member has changed. A change of a unit's own status does not wake it, so that the
// unit can write its status in the loop.
func (c *Cache) wakeReaders(view *groupView, changed string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for r := range view.readers {
		if r.unit.Name != changed {
			r.wake()
		}
	}
}

// leaveGroup stops the view if this was the last reader. The caller holds the mutex.
func (r *Reader) leaveGroup() {
	view := r.group
	if view == nil {
		return
	}
	r.group = nil
	if delete(view.readers, r); len(view.readers) == 0 {
		view.stop()
		delete(r.cache.groups, view.key)
	}
}

func (r *Reader) savePeers(members []kind.Instance) {
	r.withSaved(func() {
		same := func(a, b kind.Instance) bool {
			return a.GetUID() == b.GetUID() && a.GetResourceVersion() == b.GetResourceVersion()
		}
		if !slices.EqualFunc(r.peers, members, same) {
			r.peers = members
			r.write(peersFile, members)
		}
	})
}

// loadPeers returns what savePeers has written, or nil.
func (r *Reader) loadPeers() []kind.Instance {
	var saved []json.RawMessage
	if !r.unit.Stays || !r.unit.Dir.Load(peersFile, &saved) {
		return nil
	}
	members := make([]kind.Instance, len(saved))
	for i, data := range saved {
		if members[i] = r.unit.Kind.New(); json.Unmarshal(data, members[i]) != nil {
			return nil
		}
	}
	return members
}
