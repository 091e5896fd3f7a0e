package main

import (
	"context"
	"errors"
	"log"
	"net/netip"
	"path"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/userspace"
	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/reconcile/storeloop"
	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
)

// ttl is how long a dead member keeps its tasks and its leadership.
const ttl = 5 * time.Second

// member is what one machine runs.
type member struct {
	name      string
	store     *store.Store
	front     netip.AddrPort
	runtime   *process.Runtime
	proxy     *userspace.Dataplane
	processes map[string]*task // owned by the single worker of supervise
	running   sync.WaitGroup   // the processes
}

func (m *member) run(ctx context.Context, dir string) (err error) {
	if m.runtime, err = process.New(process.Config{Root: filepath.Join(dir, m.name+"-processes")}); err != nil {
		return err
	}
	defer func() { _ = m.runtime.Close(context.WithoutCancel(ctx)) }()
	defer m.running.Wait()
	if m.proxy, err = userspace.New(userspace.Config{}); err != nil {
		return err
	}
	defer func() { _ = m.proxy.Close() }()

	logger := zap.NewExample(zap.IncreaseLevel(zap.WarnLevel)).Named(m.name)
	tasks := storeloop.Prefix(m.store, "/tasks/", func(task string) string { return task })
	placed := storeloop.Prefix(m.store, "/placed/", path.Base) // merges a/one and b/one
	onLeader := reconcile.Config{Lead: storeloop.Election(m.store, "/leader", m.name, ttl), MaxDelay: ttl, Logger: logger}
	placer, placerErr := reconcile.New("place", m.place, onLeader, tasks, placed)

	mine := storeloop.Prefix(m.store, "/placed/"+m.name+"/", path.Base)
	supervisor, supervisorErr := reconcile.New("supervise", m.supervise, reconcile.Config{Resync: time.Second, Logger: logger}, mine)

	service := storeloop.Prefix(m.store, "/placed/", func(string) string { return "web" })
	router, routerErr := reconcile.New("route", m.route, reconcile.Config{Logger: logger}, service)
	if err := errors.Join(placerErr, supervisorErr, routerErr); err != nil {
		return err
	}

	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return m.announce(running) })
	group.Go(func() error { return placer.Run(running) })
	group.Go(func() error { return supervisor.Run(running) })
	group.Go(func() error { return router.Run(running) })
	return group.Wait()
}

// announce keeps the member's key in the store, and joins again if its lease expires.
func (m *member) announce(ctx context.Context) error {
	for ctx.Err() == nil {
		session, err := concurrency.NewSession(ctx, m.store, concurrency.SessionConfig{TTL: ttl})
		if err != nil {
			if ctx.Err() != nil {
				break
			}
			log.Printf("%s cannot join: %v", m.name, err)
			time.Sleep(time.Second)
			continue
		}
		if _, err := m.store.Put(ctx, store.PutRequest{Key: []byte("/members/" + m.name), Lease: session.Lease()}); err == nil {
			log.Printf("%s joined, with a proxy at %s", m.name, m.front)
			select {
			case <-session.Context().Done():
			case <-ctx.Done():
			}
		}
		_ = session.Close()
	}
	return nil
}

// route points this member's proxy at all tasks that are ready.
func (m *member) route(ctx context.Context, req reconcile.Request[string]) (reconcile.Result, error) {
	placements, err := m.list(ctx, "/placed/")
	if err != nil {
		return reconcile.Result{}, err
	}
	rule := proxy.Rule{Name: proxy.ServicePortName{Name: req.Key}, ClusterIPs: []netip.AddrPort{m.front}}
	for _, kv := range placements {
		if backend, err := netip.ParseAddrPort(string(kv.Value)); err == nil {
			rule.Internal = append(rule.Internal, backend)
		}
	}
	return reconcile.Result{}, m.proxy.Apply(ctx, proxy.Table{Rules: []proxy.Rule{rule}})
}

func (m *member) list(ctx context.Context, prefix string) ([]store.KV, error) {
	found, err := m.store.Range(ctx, store.RangeRequest{Key: []byte(prefix), End: store.PrefixEnd([]byte(prefix))})
	return found.KVs, err
}
