package apiserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/store"
)

const (
	migrateAtOnce = 500 // how many objects are written between two reports
	maxNamed      = 10  // how many objects an error names; Migration.Failed has them all
)

// Migration reports the progress of a storage version migration.
type Migration struct {
	Objects int          // number of objects of the kind when the migration started
	Done    int          // number of those that are now in the storage version or deleted
	Failed  []Unmigrated // objects that could not be migrated and are unchanged
}

// Unmigrated identifies an object that could not be read, or could not be written in the current storage version.
type Unmigrated struct {
	Namespace, Name string
	Err             error
}

// Migrate performs a storage version migration: it rewrites, in the current storage version, every object of a kind
// that is stored in an older one. The kind k may be given in any of its versions.
//
// A migrated object gets a new resourceVersion but is otherwise unchanged, including its generation, managed fields and
// deletion state. Admission and validation do not run, because the content does not change, so an object that would no
// longer be valid is migrated too. An object is rewritten only if it has not changed since it was read; a concurrent
// write is kept, and is already in the current version. A client that updates an object that it read before the
// migration gets a conflict, as after any other write.
//
// Objects that cannot be read or converted are left unchanged, and are named in the error returned after all the others
// have been migrated. Any other error means that the migration was interrupted; the next call, on any API server that
// shares the store, resumes it. Migrate waits out a leader election in the store. If there is nothing to migrate, it
// reads only the cache and writes no object.
//
// The report functions are called with the progress at the start and after every few hundred objects.
//
// In a control plane, Migrate first waits until every member has the same storage version. Servers that you create with
// New know nothing of each other: give all that share a store the new version before any of them stores it.
func (s *Server) Migrate(ctx context.Context, k *kind.Kind, report ...func(Migration)) (Migration, error) {
	for {
		m, err := s.migrate(ctx, k, report)
		if !errors.Is(err, errRetired) { // its CRD has changed
			return m, err
		}
	}
}

func (s *Server) migrate(ctx context.Context, k *kind.Kind, report []func(Migration)) (m Migration, err error) {
	if err := s.Ready(ctx); err != nil {
		return m, err
	}
	if _, err := s.feed.current(ctx); err != nil {
		return m, err
	}
	now := s.served.Load()
	served, ok := now.kinds.Find(k)
	if !ok {
		return m, fmt.Errorf("apiserver: migrate %s %s: %w: it is not served", k.APIVersion(), k.Name, kind.ErrUnknownKind)
	}
	c := now.cache(served)
	if err := c.awaitMembers(ctx); err != nil {
		return m, err
	}
	keys, all := c.outdated()
	m.Objects, m.Done = all, all-len(keys)
	tell := func() {
		for _, r := range report {
			r(m)
		}
	}
	tell()
	for some := range slices.Chunk(keys, migrateAtOnce) {
		failed, err := c.migrate(ctx, some)
		if err != nil {
			return m, err
		}
		m.Done += len(some) - len(failed)
		for _, f := range failed {
			namespace, name, found := strings.Cut(strings.TrimPrefix(f.key, c.prefix), "/")
			if !found {
				namespace, name = "", namespace
			}
			m.Failed = append(m.Failed, Unmigrated{namespace, name, f.err})
		}
		tell()
	}
	return m, m.err(served)
}

// err returns an error that names the objects that have failed.
func (m *Migration) err(k *kind.Kind) error {
	if len(m.Failed) == 0 {
		return nil
	}
	text := ""
	var why []error
	for _, f := range m.Failed[:min(len(m.Failed), maxNamed)] {
		why = append(why, fmt.Errorf("%s: %w", strings.TrimPrefix(f.Namespace+"/"+f.Name, "/"), f.Err))
	}
	if more := len(m.Failed) - len(why); more > 0 {
		text = fmt.Sprintf(" (and %d more)", more)
	}
	return fmt.Errorf("%d of %d %s stay as they are stored%s: %w", len(m.Failed), m.Objects, k, text, errors.Join(why...))
}

// outdated returns the keys of the objects that are stored in an older version or could not be read. all is the total number of objects.
func (c *cache) outdated() (keys []string, all int) {
	v := c.view()
	v.ascend(c.prefix, "", func(e *entry) bool {
		if e.former != nil {
			keys = append(keys, e.key)
		}
		return true
	})
	for key := range v.unread {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys, v.tree.Len() + len(v.unread)
}

// migrate stores some objects in the current version, concurrently so that they share the store's disk syncs.
func (c *cache) migrate(ctx context.Context, keys []string) ([]failure, error) {
	var unread []*entry
	for _, key := range keys {
		if e := c.unreadAt(key); e != nil {
			unread = append(unread, e)
		}
	}
	failed := c.reviveAll(ctx, unread)
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelWrites)
	for _, key := range keys {
		group.Go(func() error {
			f, err := c.rewrite(ctx, key)
			if f != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, *f)
			}
			return err
		})
	}
	err := group.Wait()
	slices.SortFunc(failed, func(a, b failure) int { return strings.Compare(a.key, b.key) })
	return failed, err
}

// reviveAll is like revive, but does not stop at the first object that can't be converted.
func (c *cache) reviveAll(ctx context.Context, unread []*entry) (failed []failure) {
	for len(unread) > 0 && ctx.Err() == nil {
		some := c.revive(ctx, unread)
		failed = append(failed, some...)
		if n := len(some); n == 0 || !c.awaited(some[n-1].err) {
			break
		}
		last := some[len(some)-1].key
		unread = unread[1+slices.IndexFunc(unread, func(e *entry) bool { return e.key == last }):]
	}
	return failed
}

// rewrite stores an object in the current version, unless it already is or has been deleted. It returns any failure that is specific to the
// object.
func (c *cache) rewrite(ctx context.Context, key string) (*failure, error) {
	s := c.server
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if c.retired.Load() {
			return nil, errRetired
		}
		e := c.get(key)
		if e == nil || e.former == nil {
			return nil, nil
		}
		obj := kind.Shallow(e.obj)
		obj.SetResourceVersion("")
		raw, err := c.kind.Encode(obj)
		if err == nil {
			err = c.server.checkSize(raw)
		}
		if err != nil {
			return &failure{e.key, e.rev, err}, nil
		}
		s.sharing.share(obj, raw, false)
		w := &written{obj: obj, value: packed.Pack(raw), kind: c.kind, size: c.charge(key, obj, len(raw))}
		s.feed.expect(key, w)
		res, err := s.commit(ctx, store.Txn{
			Compares: []store.Compare{{Key: []byte(key), Target: store.CompareMod, Op: store.Equal, Number: e.rev}},
			Then:     []store.Op{{Put: &store.PutRequest{Key: []byte(key), Value: w.value, IgnoreLease: true}}},
		})
		if err == nil && res.Succeeded {
			w.finish(res.Revision)
			return nil, nil
		}
		s.feed.forget(key, w)
		if err != nil && !apierrors.IsTimeout(err) { // after a timeout it may have succeeded: the next attempt finds out
			return nil, err
		}
	}
}
