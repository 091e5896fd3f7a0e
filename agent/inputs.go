package agent

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maintainedPrefix begins the annotations that the control plane maintains on an agent's object.
const maintainedPrefix = "agent.keelson.dev/"

// inputs has the objects that units have read: Secrets, and the agent's own object. Each has one source, for as long as a worker has a
// subscription to it.
type inputs struct {
	agent   *Agent
	running sync.WaitGroup // the sources

	mu      sync.Mutex // also guards each source, subscription and workerInputs
	sources map[inputKey]*source
	groups  map[groupKey]*groupView
}

// inputKey names an object. It has the namespace, so that units of different namespaces share no Secret.
type inputKey struct {
	kind            *kind.Kind
	namespace, name string
}

// inputValue is a response of the control plane: an object, or an error that a retry would repeat. It is immutable.
type inputValue struct {
	object kind.Instance
	err    error
}

// workerInputs is what one worker has read. The zero value is nothing.
type workerInputs struct {
	resumed       sync.Once
	subscriptions map[inputKey]*subscription
	group         *groupView // nil until the unit uses Peers
	changed       *latch     // is set and replaced after each change; nil until the unit uses Changes
	released      bool
}

// subscription connects a worker to a source.
type subscription struct {
	worker *worker
	source *source
	value  *inputValue // nil until there is one
	read   bool        // a read has returned, so the next value is a change for the unit

	// confirmed is the generation of the unit for which the source has asked the control plane, or nil. A watch can be behind, and a new
	// spec can have other Needs, so the first read of each generation does not rely on the watch.
	confirmed *int64

	saved *inputValue // what is on the disk, or nil if that is unknown; it is guarded by worker.withSaved instead
}

func newInputs(a *Agent) *inputs {
	return &inputs{agent: a, sources: map[inputKey]*source{}, groups: map[groupKey]*groupView{}}
}

// run returns when ctx is canceled and the sources have stopped, which they do when the workers have finished.
func (i *inputs) run(ctx context.Context) error {
	i.removeDisallowedSecrets()
	<-ctx.Done()
	i.running.Wait()
	return nil
}

func (w *worker) secretKey(name string) inputKey {
	return inputKey{kind.Secret.Kind(), w.key.Namespace, name}
}

func (w *worker) agentKey() inputKey { return inputKey{kind: w.agent.cfg.Kind, name: w.agent.id.Name} }

func (k inputKey) isSecret() bool { return k.namespace != "" }

// read returns the current version of an object, which is shared and read-only.
func (i *inputs) read(ctx context.Context, w *worker, key inputKey) (kind.Instance, error) {
	w.resumeInputs()
	generation := w.unit().GetGeneration()
	i.mu.Lock()
	defer i.mu.Unlock()
	if w.inputs.released {
		return nil, ErrUnbound
	}
	sub := i.subscribe(w, key)
	s := sub.source
	if s.watching && sub.confirmed != nil && *sub.confirmed == generation && sub.value.err == nil {
		return sub.value.object, nil
	}
	request := s.request()
	for s.answered < request && (!s.offline || sub.value == nil) && ctx.Err() == nil && !w.finished.isSet() {
		progress := s.progress
		i.mu.Unlock()
		select {
		case <-progress.done:
		case <-ctx.Done():
		case <-w.finished.done:
		}
		i.mu.Lock()
	}
	sub.read = true
	switch {
	case w.inputs.released:
		return nil, ErrUnbound
	case sub.value == nil:
		return nil, errors.Join(ctx.Err(), s.failure)
	case s.answered >= request:
		sub.confirmed = &generation
	}
	return sub.value.object, sub.value.err
}

// subscribe returns a worker's subscription, and starts the source if it is the first. The caller holds the mutex.
func (i *inputs) subscribe(w *worker, key inputKey) *subscription {
	if sub := w.inputs.subscriptions[key]; sub != nil {
		return sub
	}
	s := i.sources[key]
	if s == nil {
		ctx, stop := context.WithCancel(context.Background())
		s = &source{
			inputs: i, key: key, stop: stop, wake: make(chan struct{}, 1), progress: newLatch(), subscriptions: map[*subscription]bool{},
		}
		i.sources[key] = s
		i.running.Go(func() { s.run(ctx) })
	}
	sub := &subscription{worker: w, source: s}
	if w.inputs.subscriptions == nil {
		w.inputs.subscriptions = map[inputKey]*subscription{}
	}
	w.inputs.subscriptions[key], s.subscriptions[sub] = sub, true
	if w.inputs.changed != nil || w.saves(key) {
		s.follow()
	}
	return sub
}

// follow keeps all that a worker reads up to date from now on, and returns a channel that is closed by the next change.
func (i *inputs) follow(w *worker) <-chan struct{} {
	i.mu.Lock()
	defer i.mu.Unlock()
	if w.inputs.changed == nil {
		w.inputs.changed = newLatch()
		for _, sub := range w.inputs.subscriptions {
			sub.source.follow()
		}
	}
	return w.inputs.changed.done
}

// release is called when a worker has finished.
func (i *inputs) release(w *worker) {
	if w.superseded() { // it may have ended while the agent was not running
		w.forgetUnit()
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for key, sub := range w.inputs.subscriptions {
		s := sub.source
		if delete(s.subscriptions, sub); len(s.subscriptions) == 0 {
			s.stop()
			delete(i.sources, key)
		}
	}
	i.leaveGroup(w)
	w.inputs.subscriptions, w.inputs.released = nil, true
}

// wake continues the loops of Task.Changes. The caller holds the mutex.
func (own *workerInputs) wake() {
	if own.changed != nil {
		own.changed.set()
		own.changed = newLatch()
	}
}

// update stores a value, and wakes the unit if that is a change. The caller holds the mutex.
func (sub *subscription) update(value *inputValue) {
	if own := &sub.worker.inputs; sub.read && own.changed != nil && !sub.source.key.same(sub.value, value) {
		own.wake()
	}
	sub.value = value
}

// same reports whether a unit need not learn that b has replaced a, which may be nil.
func (k inputKey) same(a, b *inputValue) bool {
	switch {
	case a == nil || a == b:
		return a == b
	case a.err != nil || b.err != nil:
		return a.err != nil && b.err != nil && apierrors.ReasonForError(a.err) == apierrors.ReasonForError(b.err)
	}
	return sameSpecAndLabels(k.kind, a.object, b.object) && maps.Equal(k.annotations(a.object), k.annotations(b.object))
}

// annotations returns those of an object whose changes count.
func (k inputKey) annotations(obj kind.Instance) map[string]string {
	annotations := maps.Clone(obj.GetAnnotations())
	maps.DeleteFunc(annotations, func(name, _ string) bool { return !k.isSecret() && strings.HasPrefix(name, maintainedPrefix) })
	return annotations
}
