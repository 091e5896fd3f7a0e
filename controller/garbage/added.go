package garbage

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// follow makes a view and a controller for a kind, run by a manager.
// The controller waits for no other view, and nothing else waits for this one on the collector's account.
func (c *collector) follow(m *controller.Manager, k *kind.Kind) (*watched, error) {
	w := &watched{collector: c, kind: k}
	return w, m.Optionally(func() (err error) {
		w.objects = controller.InformerFor(m, kind.Untyped(k))
		w.controller, err = controller.New(m, "garbage-"+k.String(), w, controller.Config{Workers: c.workers, MaxDelay: time.Minute})
		return err
	})
}

// added follows the kinds that come and go while the controller runs. Each has a manager of its own, because what a manager runs
// ends with it.
type added struct {
	collector *collector
	now       func() *kind.Set
	fixed     *graph // of the kinds that stay

	mu      sync.Mutex
	changed chan struct{} // holds a token when the graph has changed since Run looked
	changes int           // of the graph
	acted   int           // how many of them Run has acted on
	turned  chan struct{} // closed when that grows
}

// refresh brings the graph up to what the server serves now. It is called in the order of changes.
func (a *added) refresh() {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.collector
	had, next := c.graph.Load(), a.fixed.copy()
	for _, k := range a.now().Resources() {
		id := k.GroupVersionKind().GroupKind()
		if _, fixed := a.fixed.byKind[id]; fixed || k.Is(kind.Event.Kind()) {
			continue
		}
		w, ok := had.byKind[id]
		if !ok || w.kind.Version != k.Version || w.kind.Namespaced != k.Namespaced {
			m, err := controller.NewManager(c.client, controller.ManagerConfig{Logger: c.logger})
			if err == nil {
				w, err = c.follow(m, k)
			}
			if err != nil {
				c.logger.Error("a kind's garbage is not collected", zap.Stringer("kind", k), zap.Error(err))
				continue
			}
			w.manager = m
			w.objects.OnChange(w.changed)
		}
		next.add(w)
	}
	c.graph.Store(next)
	a.changes++
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

// Run runs the managers of added kinds until ctx ends.
func (a *added) Run(ctx context.Context) error {
	running := map[*watched]func(){} // which end it
	var all sync.WaitGroup
	defer all.Wait()
	for {
		a.mu.Lock()
		changes := a.changes
		a.mu.Unlock()
		wanted := map[*watched]bool{}
		for _, w := range a.collector.graph.Load().kinds {
			if w.manager == nil {
				continue
			}
			wanted[w] = true
			if running[w] != nil {
				continue
			}
			own, cancel := context.WithCancel(ctx)
			defer cancel()
			ended := make(chan struct{})
			running[w] = func() { cancel(); <-ended }
			all.Go(func() {
				defer close(ended)
				if err := w.manager.Run(own); err != nil {
					a.collector.logger.Error("a kind's garbage is collected no longer", zap.Stringer("kind", w.kind), zap.Error(err))
				}
			})
		}
		for w, end := range running {
			if !wanted[w] {
				end()
				delete(running, w)
			}
		}
		a.mu.Lock()
		a.acted = changes
		close(a.turned)
		a.turned = make(chan struct{})
		a.mu.Unlock()
		select {
		case <-a.changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// Idle implements controller.Idler.
func (a *added) Idle(ctx context.Context) error {
	for {
		a.mu.Lock()
		done, turned := a.acted == a.changes, a.turned
		a.mu.Unlock()
		if done {
			break
		}
		select {
		case <-turned:
		case <-ctx.Done():
			return fmt.Errorf("kinds that have come or gone: %w", ctx.Err())
		}
	}
	for _, w := range a.collector.graph.Load().kinds {
		if w.manager != nil {
			if err := w.manager.Idle(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}
