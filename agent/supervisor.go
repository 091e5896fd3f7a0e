package agent

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// byEnded indexes units by whether they have ended.
const byEnded = "ended"

// supervisor keeps one worker for each binding of a unit of one kind to this agent. An ended unit has only its directory, so that
// the cost of a change does not grow with the agent's history.
type supervisor struct {
	*runner
	agent    *Agent
	root     string                             // contains a directory for each binding
	workers  atomic.Pointer[map[string]*worker] // by binding; only supervise replaces the map, and never changes it
	units    *controller.Informer[kind.Instance]
	health   *watchHealth
	obsolete syncmap.Map // its keys are the bindings of ended units that were deleted
	wake     chan struct{}
	edited   syncmap.Map   // its keys are the controller.Keys of units that have changed and keep running
	edit     chan struct{} // like wake, for the edited units
	synced   *latch        // the workers have been compared with the control plane's units
	group    sync.WaitGroup

	departures syncmap.Map // its keys are bindings; see departing

	leftovers []string // the bindings whose directories could not be removed; only supervise uses it

	unknownFields atomic.Bool // a unit has had a field that the runner's Go type lacks, as during an upgrade

	lastToStop context.Context // like the context of supervise, but for per-agent units
}

func (a *Agent) addSupervisors() error {
	for i, typed := range a.cfg.Runners {
		if typed == nil {
			return fmt.Errorf("Runners[%d] is nil", i)
		}
		untyped, err := typed.untyped()
		if err != nil {
			return fmt.Errorf("Runners[%d]: %w", i, err)
		}
		r := untyped.(*runner)
		if a.supervisorOf(r.kind.String()) != nil {
			return fmt.Errorf("Runners[%d]: %s has a runner already: list each kind once", i, r.kind)
		}
		s := &supervisor{runner: r, agent: a, wake: make(chan struct{}, 1), edit: make(chan struct{}, 1), synced: newLatch()}
		if s.root, err = filepath.Abs(filepath.Join(a.cfg.DataDir, "units", r.kind.String())); err != nil {
			return fmt.Errorf("DataDir: %w", err)
		}
		s.workers.Store(&map[string]*worker{})
		a.supervisors = append(a.supervisors, s)
	}
	return nil
}

func (a *Agent) supervisorOf(resource string) *supervisor {
	for _, s := range a.supervisors {
		if s.kind.String() == resource {
			return s
		}
	}
	return nil
}

// workers yields the workers of all kinds.
func (a *Agent) workers(yield func(*worker) bool) {
	for _, s := range a.supervisors {
		if s.find(func(w *worker) bool { return !yield(w) }) != nil {
			return
		}
	}
}

// connect prepares the informer, once the agent has joined.
func (s *supervisor) connect() error {
	s.health = &watchHealth{pacer: s.agent.pacer, link: &s.agent.link, kind: s.kind, log: s.agent.cfg.Logger}
	s.units = controller.NewInformer(s.health, kind.Untyped(s.kind), controller.InformerConfig{
		FieldSelector: agentapi.UnitField + "=" + s.agent.id.Name, Logger: s.agent.cfg.Logger,
	})
	s.units.OnChange(func(old, now kind.Instance) {
		if s.isRunning(old) && s.isRunning(now) && s.bindingOf(old) == s.bindingOf(now) {
			s.edited.Store(controller.KeyOf(now), true)
			rungroup.Notify(s.edit)
			return
		}
		endedAndUnbound := old != nil && s.status(old).Ended() && (now == nil || s.bindingOf(now) != s.bindingOf(old))
		if endedAndUnbound {
			s.obsolete.Store(s.bindingOf(old), true)
		}
		rungroup.Notify(s.wake)
	})
	return s.units.AddIndex(byEnded, func(unit kind.Instance) []string { return []string{strconv.FormatBool(s.status(unit).Ended())} })
}

// supervise runs the units until ctx is canceled, and waits until they have stopped. The cause of ctx is why they stop.
func (s *supervisor) supervise(ctx context.Context) {
	defer s.group.Wait()
	watching := undecodable.NoteUnknownFields(s.allowPlaceholders(context.WithoutCancel(ctx)), &s.unknownFields)
	watching, stopWatching := context.WithCancel(watching)
	defer stopWatching()
	s.health.begin()
	defer s.health.end()
	s.group.Go(func() { _ = s.units.Run(watching) }) // fails only if it runs twice
	s.sync(ctx, s.byBinding(s.savedUnits()), nil)
	if s.units.Wait(ctx) != nil {
		return
	}
	listed := s.units.List()
	s.sync(ctx, s.byBinding(listed), *s.workers.Load()) // the workers of ended units only clean up
	for _, binding := range s.savedBindings() {         // it may have ended while the agent was not running
		s.removeUnlessUsed(binding)
	}
	s.synced.set()
	minutes := time.NewTicker(time.Minute)
	defer minutes.Stop()
	for {
		select {
		case <-ctx.Done():
			s.followDrains()
			return
		case <-s.wake:
		case <-s.edit:
			if s.updateEdited() {
				continue
			}
		case <-minutes.C: // for a change that arrived just before its worker finished
			s.removeLeftovers()
		}
		before := listed
		listed = s.units.ByIndex(byEnded, "false")
		bound, checked := s.changedUnits(before, listed)
		s.sync(ctx, bound, checked)
		for binding := range s.obsolete.Range {
			s.obsolete.Delete(binding)
			s.removeUnlessUsed(binding.(string))
		}
	}
}

// followDrains keeps the units that still serve up to date while the agent stops, so that a deletion or a claim takes effect.
func (s *supervisor) followDrains() {
	for {
		var serving *attempt
		for _, w := range *s.workers.Load() {
			a := w.running.Load()
			if a == nil || !a.hasPorts() || a.ctx.Err() != nil {
				continue
			}
			serving = a
			if unit, ok := s.units.Get(w.key.Namespace, w.key.Name); ok && s.bindingOf(unit) == w.id {
				w.update(unit)
			} else {
				w.unbind(ErrUnbound)
			}
		}
		if serving == nil {
			return
		}
		select {
		case <-s.wake:
		case <-s.edit:
		case <-serving.ctx.Done():
		}
	}
}

// updateEdited passes the edited units to their workers, so that a claim or a report needs no pass over all units. It reports false if such
// a pass is needed. Any other change needs one, since a worker that starts must see which others have been superseded.
func (s *supervisor) updateEdited() bool {
	done := true
	for key := range s.edited.Range {
		s.edited.Delete(key)
		unit, ok := s.units.Get(key.(controller.Key).Namespace, key.(controller.Key).Name)
		var w *worker
		if ok && s.isRunning(unit) {
			w = (*s.workers.Load())[s.bindingOf(unit)]
		}
		if w != nil && !w.finished.isSet() {
			w.update(unit)
		} else {
			done = false
		}
	}
	return done
}

func (s *supervisor) isRunning(unit kind.Instance) bool {
	return unit != nil && s.status(unit).is(unitstate.Started)
}

func (s *supervisor) byBinding(units []kind.Instance) map[string]kind.Instance {
	bound := make(map[string]kind.Instance, len(units))
	for _, unit := range units {
		bound[s.bindingOf(unit)] = unit
	}
	return bound
}

// sync passes bound units to their workers, which it starts if necessary. The units of the other workers in checked have vanished. Both
// are keyed by binding.
func (s *supervisor) sync(ctx context.Context, bound map[string]kind.Instance, checked map[string]*worker) {
	workers := maps.Clone(*s.workers.Load())
	for binding, w := range checked {
		if bound[binding] != nil {
			continue
		}
		w.vanish()
		if w.finished.isSet() {
			delete(workers, binding)
			s.remove(binding)
		}
	}
	var added []*worker
	for binding, unit := range bound {
		w := workers[binding]
		ended := w != nil && w.finished.isSet() && s.status(unit).Ended()
		if ended && s.synced.isSet() {
			s.agent.cache.forget(w.dir)
			w.dir.Remove(workDir)
			delete(workers, binding)
			continue
		}
		// After a restore, the control plane may have forgotten what a worker reported. A new one reports it again.
		if w == nil || (w.finished.isSet() && s.status(unit).is(unitstate.OnAgent)) {
			w = s.newWorker(ctx, unit)
			workers[binding], added = w, append(added, w)
		}
		w.update(unit)
	}
	s.workers.Store(&workers)
	for _, w := range added {
		s.group.Go(func() {
			if len(portsOf(s.status(w.unit()))) > 0 {
				defer s.agent.access.addServer()()
			}
			w.work()
			w.markDeparting()
			if w.unbound.isSet() || w.held.Load() != nil {
				rungroup.Notify(s.wake)
			}
		})
	}
}

func (s *supervisor) find(match func(*worker) bool) *worker {
	for _, w := range *s.workers.Load() {
		if match(w) {
			return w
		}
	}
	return nil
}

func (s *supervisor) removeUnlessUsed(binding string) {
	if (*s.workers.Load())[binding] == nil {
		s.remove(binding)
	}
}

func (s *supervisor) remove(binding string) {
	dir := s.dirOf(binding)
	s.agent.logs.Forget(dir.path)
	s.agent.cache.forget(dir)
	s.agent.results.keep(dir)
	if !dir.tryRemove("") {
		s.leftovers = append(s.leftovers, binding)
	}
}

func (s *supervisor) removeLeftovers() {
	leftovers := s.leftovers
	s.leftovers = nil
	for _, binding := range leftovers {
		s.removeUnlessUsed(binding)
	}
}

func (s *supervisor) dirOf(binding string) stateDir {
	return stateDir{s.root, s.agent.disk, s.agent.cfg.Logger}.sub(binding)
}
func (s *supervisor) savedBindings() []string { return s.dirOf("").List("") }

// savedUnits returns the Stay units that an earlier run of the agent had, and the units that have outlived it.
func (s *supervisor) savedUnits() (units []kind.Instance) {
	for _, binding := range s.savedBindings() {
		if unit := s.dirOf(binding).loadUnit(unitFile, s.kind); unit != nil && s.bindingOf(unit) == binding {
			units = append(units, unit)
		} else if r := s.loadRecord(binding); r != nil && r.Outcome == nil {
			if unit := r.unit(s.unitKind); unit != nil {
				units = append(units, unit)
			}
		}
	}
	return units
}

// removeDisallowedSecrets removes the saved Secrets of each kind that no longer has a runner with OfflineSecrets.
func (a *Agent) removeDisallowedSecrets() {
	root := stateDir{a.cfg.DataDir, a.disk, a.cfg.Logger}.sub("units")
	for _, resource := range root.List("") {
		if s := a.supervisorOf(resource); s == nil || !s.offlineSecrets {
			for _, binding := range root.List(resource) {
				inputs.RemoveSecrets(root.sub(binding))
			}
		}
	}
}
