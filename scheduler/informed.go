package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler/internal/podsonly"
)

// Informed is implemented by plugins that need to watch objects other than units and targets.
// [New] calls Inform once, before any extension point. The plugin gets its informers ([controller.InformerFor]) and its
// client from m, which runs for as long as the scheduler does; extension points are called only after the informers
// have synced. The plugin must call changed whenever a unit that it rejected might now fit. It must not hold a lock then
// that its other methods take, since changed may call them. The informer of a built-in kind that the server lacks is empty.
//
// An Informed plugin must not be shared between schedulers. The plugins of package plugins watch objects that only pods
// refer to, so they are informed only if the units are pods.
type Informed interface {
	Inform(m *controller.Manager, changed func())
}

// inform lets the Informed plugins set up their informers.
func (s *Scheduler) inform(plugins []Plugin) error {
	pods := slices.ContainsFunc(s.kinds, (*unitKind).isPods)
	for _, p := range plugins {
		i, ok := p.(Informed)
		if !ok || (!pods && podsonly.Is(p)) {
			continue
		}
		if s.others == nil {
			var err error
			if s.others, err = controller.NewManager(s.client, controller.ManagerConfig{Logger: s.log, EmptyIfUnserved: true}); err != nil {
				return err
			}
		}
		v := s.calls.call(p.Name(), "Inform", func() *Verdict {
			i.Inform(s.others, func() { s.otherChanged(p.Name()) })
			return nil
		})
		if v != nil {
			return fmt.Errorf("scheduler: %s", v.failure())
		}
	}
	if s.others == nil || !pods {
		return nil
	}
	controller.InformerFor(s.others, kind.Namespace).OnChange(s.namespaceChanged)
	if !slices.ContainsFunc(plugins, func(p Plugin) bool { _, ok := p.(Ganger); return ok }) {
		return nil
	}
	return s.others.Optionally(func() error { // a scheduler may lack permission to list Jobs
		s.jobs = controller.InformerFor(s.others, kind.Job)
		s.jobs.OnChange(s.jobChanged)
		return nil
	})
}

// namespaceChanged records the namespace labels that affinity terms select by.
func (s *Scheduler) namespaceChanged(old, now *corev1.Namespace) {
	if now == nil {
		s.cache.forgetNamespace(old.Name)
		return
	}
	s.changes.Lock()
	defer s.changes.Unlock()
	if s.cache.label(now.Name, now.Labels) {
		s.queue.releaseAll()
	}
}

// otherChanged handles a change that an Informed plugin has reported.
func (s *Scheduler) otherChanged(plugin string) {
	s.queue.rulesChanged(plugin, s.rules)
	s.queue.happened(Event{Kind: OtherChanged, by: plugin})
	s.queue.signal() // for awaitGangRules
}

// runOthers runs the plugins' informers until ctx is done.
func (s *Scheduler) runOthers(ctx context.Context) error {
	if s.others == nil {
		return nil
	}
	return s.others.Run(ctx)
}

// othersReady waits until the plugins' informers have synced.
func (s *Scheduler) othersReady(ctx context.Context) error {
	if s.others == nil {
		return nil
	}
	select {
	case <-s.others.Leading():
		return nil
	case <-ctx.Done():
		return errors.Join(errors.New("scheduler: the plugins' informers have not synced"), ctx.Err())
	}
}
