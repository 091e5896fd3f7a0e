package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// peersFile is in the directory of a Stay unit's binding, and has what Task.Peers has last returned.
const peersFile = "peers.json"

// Peers returns copies of the members of the unit's set or gang, this unit included, ordered by [Index] and then by name. Those are the
// units of its kind that have Needs.Peers, also if they wait, are being deleted or have ended. After the first call, any change of
// another member continues [Task.Changes].
//
// While the control plane is unreachable, Peers returns the last result, which a Stay unit also has after a restart of its agent.
// Without one, it waits until ctx is canceled.
func (t *Task[U]) Peers(ctx context.Context) ([]U, error) {
	own, _ := t.attempt.newestUnit()
	members, err := t.attempt.worker.readPeers(ctx, own)
	if err != nil {
		return nil, fmt.Errorf("agent: Peers: %w", err)
	}
	peers := make([]U, len(members))
	for i, member := range members {
		peers[i] = t.attempt.worker.kind.Copy(member).(U)
	}
	return peers, nil
}

// groupView follows the members of one set or gang, for all workers that have read them.
type groupView struct {
	key     groupKey
	members *controller.Informer[kind.Instance]
	stop    context.CancelFunc
	readers map[*worker]bool // guarded by inputs.mu
}

type groupKey struct {
	kind             *kind.Kind
	namespace, group string
}

func (w *worker) readPeers(ctx context.Context, own kind.Instance) ([]kind.Instance, error) {
	extended := w.status(own).Keelson
	if extended == nil || extended.Group == "" {
		return nil, errors.New("the unit may not read its peers: set Needs.Peers")
	}
	view := w.agent.inputs.viewGroup(w, groupKey{w.kind, w.key.Namespace, extended.Group})
	if view == nil {
		return nil, ErrUnbound
	}
	patience, cancel := context.WithTimeout(ctx, inputPatience)
	defer cancel()
	if !view.await(patience, w) {
		if saved := w.loadPeers(); saved != nil {
			return withOwn(saved, own), nil
		}
		if !view.await(ctx, w) {
			return nil, cmp.Or(ctx.Err(), ErrUnbound)
		}
	}
	members := withOwn(view.members.List(), own)
	w.savePeers(members)
	return members, nil
}

// await reports whether the view has been filled, before ctx is canceled or the worker has finished.
func (v *groupView) await(ctx context.Context, w *worker) bool {
	select {
	case <-v.members.Synced():
		return true
	case <-ctx.Done():
	case <-w.finished.done:
	}
	select {
	case <-v.members.Synced():
		return true
	default:
		return false
	}
}

// withOwn returns the members in their order, with the newer version of the unit itself. The two come from different watches.
func withOwn(members []kind.Instance, own kind.Instance) []kind.Instance {
	sorted := make([]kind.Instance, 0, len(members)+1)
	for _, member := range members {
		if member.GetName() != own.GetName() {
			sorted = append(sorted, member)
		} else if member.GetUID() == own.GetUID() && revisionOf(member) > revisionOf(own) {
			own = member
		}
	}
	sorted = append(sorted, own)
	slices.SortFunc(sorted, func(a, b kind.Instance) int {
		return cmp.Or(cmp.Compare(Index(a), Index(b)), cmp.Compare(a.GetName(), b.GetName()))
	})
	return sorted
}

// viewGroup makes a worker a reader of a group, and of no other. It returns nil if the worker has finished.
func (i *inputs) viewGroup(w *worker, key groupKey) *groupView {
	i.mu.Lock()
	defer i.mu.Unlock()
	if w.inputs.released {
		return nil
	}
	if view := w.inputs.group; view != nil && view.key == key {
		return view
	}
	i.leaveGroup(w)
	if i.groups[key] == nil {
		i.groups[key] = i.startView(key)
	}
	w.inputs.group = i.groups[key]
	w.inputs.group.readers[w] = true
	return w.inputs.group
}

func (i *inputs) startView(key groupKey) *groupView {
	ctx, stop := context.WithCancel(context.Background())
	view := &groupView{key: key, stop: stop, readers: map[*worker]bool{}}
	view.members = controller.NewInformer(i.agent.Client(), kind.Untyped(key.kind), controller.InformerConfig{
		Namespace: key.namespace, FieldSelector: fields.OneTermEqualSelector(agentapi.GroupField, key.group).String(),
		Logger: i.agent.cfg.Logger,
	})
	view.members.OnChange(func(old, now kind.Instance) { i.wakeReaders(view, cmp.Or(now, old).GetName()) })
	i.running.Go(func() {
		var filling sync.WaitGroup
		defer filling.Wait()
		filling.Go(func() {
			if view.members.Wait(ctx) == nil { // a member that was saved may have gone meanwhile
				i.wakeReaders(view, "")
			}
		})
		_ = view.members.Run(ctx) // fails only if it runs twice
	})
	return view
}

// wakeReaders continues Task.Changes after a change of a member. A unit's own status does not, so that it can write that in the loop.
func (i *inputs) wakeReaders(view *groupView, changed string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for w := range view.readers {
		if w.key.Name != changed {
			w.inputs.wake()
		}
	}
}

// leaveGroup stops a worker's view if it was the last reader. The caller holds the mutex.
func (i *inputs) leaveGroup(w *worker) {
	view := w.inputs.group
	if view == nil {
		return
	}
	w.inputs.group = nil
	if delete(view.readers, w); len(view.readers) == 0 {
		view.stop()
		delete(i.groups, view.key)
	}
}

func (w *worker) savePeers(members []kind.Instance) {
	w.withSaved(func(s *savedUnit) {
		same := func(a, b kind.Instance) bool { return a.GetUID() == b.GetUID() && revisionOf(a) == revisionOf(b) }
		if !s.forgotten && !slices.EqualFunc(s.peers, members, same) {
			s.peers = members
			w.save(peersFile, members)
		}
	})
}

// loadPeers returns what savePeers has written, or nil.
func (w *worker) loadPeers() []kind.Instance {
	var saved []json.RawMessage
	if w.policy.OnLost != Stay || !w.load(filepath.Join(w.dir, peersFile), &saved) {
		return nil
	}
	members := make([]kind.Instance, len(saved))
	for i, data := range saved {
		if members[i] = w.kind.New(); json.Unmarshal(data, members[i]) != nil {
			return nil
		}
	}
	return members
}
