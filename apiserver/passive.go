package apiserver

import (
	"context"
	"errors"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/store"
)

// passive is a server without goroutines or timers of its own, for package controller/fake. Each request moves the feed itself, so
// the server must be the only writer of its store. It is never stopped.
type passive struct {
	server *Server
	mu     *sync.Mutex // makes its holder the feed's goroutine; the store has the changes already, so the holder never waits
}

// exceptions are the points at which a passive server's pipeline may differ from that of a real one. They are called concurrently.
type exceptions interface {
	// Old returns what an update takes for the stored object. It changes neither argument.
	Old(k *kind.Kind, sent, stored kind.Instance) kind.Instance
	// Amend may change the metadata that the server has chosen for obj. old is nil for a create. It is not called for subresources.
	Amend(k *kind.Kind, obj, sent, old kind.Instance)
	// Unexcused returns the errors that reject a write. old is nil for a create.
	Unexcused(k *kind.Kind, errs field.ErrorList, obj, old kind.Instance) field.ErrorList
	// NextVersion returns the resourceVersion that follows one, which is empty for a create. An empty result means the store's revision.
	NextVersion(previous string) string
}

func (s *Server) startPassive(e exceptions) (passive, error) {
	if !s.running.CompareAndSwap(false, true) {
		return passive{}, errors.New("apiserver: the server was started before")
	}
	ctx, f := context.Background(), s.feed
	var w *store.Watcher
	p := passive{server: s, mu: &sync.Mutex{}}
	s.exceptions = e
	f.pull = func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		for f.position() < s.store.Position().Revision {
			if err := f.step(ctx, w); err != nil {
				return err
			}
		}
		return nil
	}

	w, err := f.open(ctx)
	return p, err
}

// Seed stores a new object of a served kind as it is, past the pipeline, and takes ownership of it. It returns the object's
// resourceVersion, which is the revision unless the object has one. The object holds no claims.
func (p passive) Seed(ctx context.Context, k *kind.Kind, obj kind.Instance) (string, error) {
	s, version := p.server, obj.GetResourceVersion()
	c := &call{server: s, kind: k, cache: s.served.Load().cache(k)}
	obj.SetResourceVersion("")
	stored, err := c.stored(ctx, obj)
	if err != nil {
		return "", err
	}
	raw, err := c.cache.kind.Encode(stored)
	if err != nil {
		return "", err
	}

	key := c.cache.key(obj.GetNamespace(), obj.GetName())
	if c.cache.get(key) != nil {
		return "", apierrors.NewAlreadyExists(k.GroupResource(), obj.GetName())
	}
	w := &written{obj: stored, value: packed.Pack(raw), kind: c.cache.kind, size: c.cache.charge(key, stored, len(raw)), version: version}
	s.feed.expect(key, w)
	if _, err := s.store.Put(ctx, store.PutRequest{Key: []byte(key), Value: w.value}); err != nil {
		return "", err
	}
	err = s.feed.pull()
	return stored.GetResourceVersion(), err
}

// Serve adds a kind that has no CRD.
func (p passive) Serve(ctx context.Context, k *kind.Kind) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, f := p.server, p.server.feed
	now := s.served.Load()
	next, err := f.serve(now, nil, []*kind.Kind{k})
	if err != nil {
		return err
	}

	for stored, c := range next.caches {
		if now.caches[stored] != nil {
			continue
		}
		if err := errors.Join(f.fill(ctx, c, f.position()), f.routes.add(c)); err != nil {
			return err
		}
	}
	s.handler.SetKinds(next.kinds) // first, because a caller that finds the kind in Server.Kinds sends its request at once
	s.served.Store(next)
	return nil
}

func (c *call) amend(obj, sent, old kind.Instance) {
	if e := c.server.exceptions; e != nil && c.req.Subresource == "" {
		e.Amend(c.kind, obj, sent, old)
	}
}

func (c *call) unexcused(errs field.ErrorList, obj, old kind.Instance) field.ErrorList {
	if e := c.server.exceptions; e != nil && len(errs) > 0 {
		return e.Unexcused(c.kind, errs, obj, old)
	}
	return errs
}

// nextVersion returns the resourceVersion of what replaces old, which is nil for a create. Empty means the store's revision.
func (c *call) nextVersion(old *entry) string {
	switch e := c.server.exceptions; {
	case e == nil:
		return ""
	case old == nil:
		return e.NextVersion("")
	default:
		return e.NextVersion(old.obj.GetResourceVersion())
	}
}
