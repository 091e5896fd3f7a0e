package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent/internal/dircache"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Cache returns the directory for a key in the machine's cache, which outlasts units and restarts of the agent. Any string is a key. The
// units of a namespace share their entries, whatever their kind, and other namespaces cannot see them, not even a later one with the
// same name. An entry never changes, so the key must identify the content, as a digest does. Do not write to the directory.
// For an entry that all namespaces share, use [Task.SharedCache].
//
// A unit's first call on a machine asks the control plane for its namespace. Without a response for 30 seconds, the unit gets entries of
// its own.
//
// If the entry is missing, Cache calls fill with an empty directory, which becomes the entry if fill returns nil. Its path stays the same.
// Its files become read-only, and readable for any user that can reach them. Concurrent callers wait for one fill. If that fails or is
// canceled, only its caller gets the error, and the next one begins. If entries were evicted during a fill that has failed, it may have
// lacked space, so fill is called again with a new directory.
//
// The entry is not evicted until the run ends, even if that is a container which outlives the agent. An entry that Runner.Prepare has asked
// for stays for all runs of that spec on this binding. Unused entries are evicted, the least recently used first, while less than
// Config.MinFreeBytes is free. Without that setting, the limit is 1 GiB, or less on a file system below 10 GiB.
//
// A container gets an entry with container.Mount.Cache.
func (t *Task[U]) Cache(ctx context.Context, key string, fill func(ctx context.Context, dir string) error) (dir string, err error) {
	return t.attempt.cacheEntry(ctx, "Cache", t.attempt.cacheScope, key, fill)
}

// SharedCache is like [Task.Cache], but the entry is shared by all units on the machine, whatever their namespace and kind. Its keys are
// separate from those of Cache, and it never asks the control plane.
//
// The first caller decides the content for all namespaces, and any unit that knows the key gets it without credentials. So use it only for
// content that every tenant may read, and that fill verifies against the key, such as a digest, or takes from a source that no tenant
// controls.
//
// A container gets an entry with container.Mount.Cache and SharedCache.
func (t *Task[U]) SharedCache(ctx context.Context, key string, fill func(ctx context.Context, dir string) error) (dir string, err error) {
	return t.attempt.cacheEntry(ctx, "SharedCache", sharedScope, key, fill)
}

// sharedScope differs from every result of cacheScope. It has a slash, because release 896201d6 used the name of a namespace.
func sharedScope(context.Context) (string, error) { return "machine/", nil }

// cacheEntry implements the method of Task with the given name.
func (a *attempt) cacheEntry(ctx context.Context, method string, scopeOf func(context.Context) (string, error), key string,
	fill dircache.Fill,
) (dir string, _ error) {
	switch {
	case fill == nil:
		return "", fmt.Errorf("agent: %s: fill is nil, want a function that fills the directory", method)
	case a.lease == nil:
		return "", fmt.Errorf("agent: %s: the run has not begun: call it from Runner.Prepare or Runner.Run, not from Runner.Probes", method)
	}

	scope, err := scopeOf(ctx)
	if err == nil {
		dir, err = a.lease.Get(ctx, scope, key, fill)
	}
	if err != nil {
		return "", fmt.Errorf("agent: %s: %w", method, err)
	}
	a.leases.save()
	return dir, nil
}

// scopePatience outlasts an election or a restart of the control plane, which must not cost each new unit a download.
const scopePatience = 30 * time.Second

// cacheScope returns whose entries a unit shares. It stays the same for a binding, so that its runs find what it has prepared.
func (a *attempt) cacheScope(ctx context.Context) (string, error) {
	b := a.binding
	if scope := a.leases.knownScope(b.key.Namespace); scope != "" || b.key.Namespace == "" {
		return scope, nil
	}

	asking, cancel := context.WithTimeout(ctx, scopePatience)
	defer cancel()
	namespace, err := client.For(b.link.client(), kind.Namespace).Get(asking, "", b.key.Namespace)
	for err != nil && b.link.disconnected(err) && rungroup.Sleep(asking, time.Second) {
		namespace, err = client.For(b.link.client(), kind.Namespace).Get(asking, "", b.key.Namespace)
	}

	// A namespace that is younger than the unit has replaced the unit's, while this agent was cut off.
	switch created := a.unit.GetCreationTimestamp(); {
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case err == nil && !created.Before(&namespace.CreationTimestamp):
		return a.leases.pinScope("namespace/" + string(namespace.UID)), nil
	}
	b.log.Warn("cannot identify the unit's namespace, so the unit shares no entries of the cache", zap.Error(err))
	return a.leases.pinScope("unit/" + string(a.unit.GetUID())), nil
}

// machineCache is the machine's cache, with the leases of each binding.
type machineCache struct {
	*dircache.Cache
	root     string
	bindings syncmap.Map // the *cacheLeases by the path of the binding's directory
}

// openCache restores the leases of an earlier process, before anything is evicted.
func (a *Agent) openCache() {
	a.cache.Cache = dircache.Open(a.cache.root, func() bool { return a.disk.crowded(0) }, a.cfg.Logger)
	for _, s := range a.supervisors {
		for _, id := range s.savedBindings() {
			if dir := s.dirOf(id); dir.has(leasesFile) {
				a.cache.leasesOf(dir).load()
			}
		}
	}
}

// leasesOf returns the leases of the binding that has a directory. They outlast a worker that stops with the agent.
func (c *machineCache) leasesOf(dir stateDir) *cacheLeases {
	l, _ := c.bindings.LoadOrStore(dir.path, &cacheLeases{cache: c.Cache, dir: dir, locked: make(chan struct{}, 1)})
	return l.(*cacheLeases)
}

// forget releases the leases of a binding that has no worker any more.
func (c *machineCache) forget(dir stateDir) {
	if l, ok := c.bindings.LoadAndDelete(dir.path); ok {
		l.(*cacheLeases).release()
	}
}

// cacheLeases has the entries that one binding uses. They are also in its leasesFile, since a container can outlive the agent, and
// Runner.Prepare is not called again for a Stay unit.
type cacheLeases struct {
	cache  *dircache.Cache
	dir    stateDir
	locked chan struct{} // holds a value while the other fields are used

	prepared *dircache.Lease // of the last successful Runner.Prepare, or nil
	running  *dircache.Lease // of the run, or nil; it includes the entries with which the run was prepared
	scope    string          // see cacheScope; empty until it is known
	unscoped bool            // the leases were saved by release 896201d6, whose scope was the namespace's name
	saved    savedLeases
}

// savedLeases is the content of leasesFile.
type savedLeases struct {
	Prepared []string `json:"prepared,omitempty"`
	Running  []string `json:"running,omitempty"`
	Scope    string   `json:"scope,omitempty"`

	// ScopeUnknown tells a binding that has only shared entries from one of release 896201d6, which has entries and no Scope either.
	ScopeUnknown bool `json:"scopeUnknown,omitempty"`
}

func (l *cacheLeases) load() {
	l.dir.Load(leasesFile, &l.saved)
	l.scope = l.saved.Scope
	l.unscoped = l.scope == "" && !l.saved.ScopeUnknown && len(l.saved.Prepared)+len(l.saved.Running) > 0
	l.prepared, l.running = l.cache.NewLease(l.saved.Prepared...), l.cache.NewLease(l.saved.Running...)
}

// knownScope returns the binding's scope, or "". A binding that already has entries keeps them.
func (l *cacheLeases) knownScope(namespace string) string {
	defer l.lock()()
	if l.unscoped {
		l.scope = namespace
	}
	return l.scope
}

// pinScope sets the binding's scope, unless a concurrent call has, and returns it. It is saved with the first entry.
func (l *cacheLeases) pinScope(scope string) string {
	defer l.lock()()
	l.scope = cmp.Or(l.scope, scope)
	return l.scope
}

func (l *cacheLeases) lock() (unlock func()) {
	l.locked <- struct{}{}
	return func() { <-l.locked }
}

// setPrepared takes over the entries of a call of Runner.Prepare that has succeeded.
func (l *cacheLeases) setPrepared(call *dircache.Lease) {
	l.change(func() { l.replace(&l.prepared, call.IDs()) })
}

// hasPrepared reports whether the entries of the last successful Runner.Prepare are still there.
func (l *cacheLeases) hasPrepared() (intact bool) {
	l.change(func() { intact = l.prepared.IsIntact() })
	return intact
}

// beginRun returns the lease of a run. An adopted run keeps its entries.
func (l *cacheLeases) beginRun(adopted bool) (run *dircache.Lease) {
	l.change(func() {
		from := l.prepared
		if adopted {
			from = l.running
		}
		l.replace(&l.running, from.IDs())
		run = l.running
	})
	return run
}

func (l *cacheLeases) endRun() { l.change(func() { l.running.Release() }) }

// release gives up the entries of a binding that will not run again.
func (l *cacheLeases) release() {
	l.change(func() {
		l.prepared.Release()
		l.running.Release()
		l.scope = ""
	})
}

// replace leaves no moment in which an entry of both leases is unused.
func (l *cacheLeases) replace(lease **dircache.Lease, ids []string) {
	old := *lease
	*lease = l.cache.NewLease(ids...)
	old.Release()
}

func (l *cacheLeases) save() { l.change(func() {}) }

// change calls a function with the lock, and saves the result. A binding that does not use the cache writes nothing.
func (l *cacheLeases) change(change func()) {
	defer l.lock()()
	change()

	now := savedLeases{Prepared: l.prepared.IDs(), Running: l.running.IDs(), Scope: l.scope}
	now.ScopeUnknown = l.scope == "" && !l.unscoped
	switch {
	case slices.Equal(now.Prepared, l.saved.Prepared) && slices.Equal(now.Running, l.saved.Running) && now.Scope == l.saved.Scope:
	case len(now.Prepared)+len(now.Running) == 0 && now.Scope == "":
		l.dir.Remove(leasesFile)
	default:
		if err := l.dir.Save(leasesFile, now); err != nil { // the next change tries again
			l.dir.warnUnsaved(err)
			return
		}
	}
	l.saved = now
}
