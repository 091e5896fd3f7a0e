package aggregation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
)

const (
	lookEvery  = 30 * time.Second // at a server that answers
	retryEvery = time.Second      // after a failure
)

// Config says what a Controller has to work with. Versions and Publish are required.
type Config struct {
	// Versions are the groups and versions that this server has itself: it keeps an APIService for each.
	Versions func() []schema.GroupVersion

	// Publish tells the front of this server who else serves what, whenever that changes: apiserver.Server.SetDelegates.
	Publish func([]wire.Delegate)

	// Servers are other API servers in this program. They get whole requests, with the user in the headers that authn.FrontProxy reads.
	// An APIService with a Service goes before them.
	Servers map[schema.GroupVersion]http.Handler

	// Fallbacks are like Servers, but have no APIService, so that a chart can install one of the same name. A fallback serves its
	// version until an APIService with a Service or a CRD does, and again when that is deleted. Its list of resources is read once
	// each time.
	Fallbacks map[schema.GroupVersion]http.Handler

	// Definitions is the kind whose objects make Versions change, such as crd.Type().Kind(); nil means that it does not.
	Definitions *kind.Kind

	// Certificate gives that by which servers behind Services know this one, for each connection; nil means that they can't.
	Certificate func(*tls.CertificateRequestInfo) (*tls.Certificate, error)

	// Dial opens connections to the endpoints of Services. Nil means the net package's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Metrics registers the availability of APIServices while Run runs. Nil means none.
	Metrics prometheus.Registerer

	Logger *zap.Logger // nil: none
}

// Controller follows APIServices. Each server of a store has its own: all come to the same.
type Controller struct {
	client  client.Client
	cfg     Config
	log     *zap.Logger
	running atomic.Bool

	handlers map[schema.GroupVersion]http.Handler // Config.Servers and Config.Fallbacks

	tending    sync.WaitGroup
	publishing sync.Mutex // so that the newest state is the last that is told
	mu         sync.Mutex
	servers    map[string]*server // by the name of their APIService
}

// New makes a controller over a client that may do anything with APIServices, and read and watch Services and their endpoints.
func New(c client.Client, cfg Config) (*Controller, error) {
	if c == nil || cfg.Versions == nil || cfg.Publish == nil {
		return nil, errors.New("aggregation: New: a client, Config.Versions and Config.Publish are required")
	}
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{}).DialContext
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	handlers := map[schema.GroupVersion]http.Handler{}
	maps.Copy(handlers, cfg.Fallbacks)
	maps.Copy(handlers, cfg.Servers)
	return &Controller{client: c, cfg: cfg, log: cfg.Logger, handlers: handlers, servers: map[string]*server{}}, nil
}

// Run follows APIServices until ctx ends, and returns nil then. A controller runs once.
func (c *Controller) Run(ctx context.Context) error {
	if !c.running.CompareAndSwap(false, true) {
		return errors.New("aggregation: Run was called before")
	}
	if m := c.cfg.Metrics; m != nil {
		collector := c.newCollector()
		if err := m.Register(collector); err != nil {
			return fmt.Errorf("aggregation: Config.Metrics: %w", err)
		}
		defer m.Unregister(collector)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer c.tending.Wait()
	defer cancel()
	for version := range c.handlers {
		c.replace(ctx, nameOf(version), nil)
	}
	failed := func(err error) { c.log.Debug("APIServices are read again", zap.Error(err)) }
	c.tending.Go(func() { client.Follow(ctx, c.register, failed) })
	known := map[string]*APIService{}
	client.Follow(ctx, func(ctx context.Context) error { return c.follow(ctx, known) }, failed)
	return nil
}

func nameOf(v schema.GroupVersion) string { return v.Version + "." + v.Group }

// publish tells the front who serves what now. It is called before an APIService says the same: who has seen that it is available
// can use it.
func (c *Controller) publish() {
	c.publishing.Lock()
	defer c.publishing.Unlock()
	c.mu.Lock()
	all := make([]wire.Delegate, 0, len(c.servers))
	for _, s := range c.servers {
		all = append(all, s.delegate())
	}
	c.mu.Unlock()
	slices.SortFunc(all, func(a, b wire.Delegate) int { return strings.Compare(a.String(), b.String()) })
	c.cfg.Publish(all)
}

// follow reads all APIServices and acts on each change of one. known holds those that are in force, also from earlier calls.
func (c *Controller) follow(ctx context.Context, known map[string]*APIService) error {
	view, err := client.Open(ctx, c.client, &client.Request{Verb: client.List, Kind: Type().Kind()})
	if err != nil {
		return err
	}
	defer func() { _ = view.Watcher.Close() }()
	gone := maps.Clone(known)
	for _, obj := range view.Items {
		if a, ok := obj.(*APIService); ok {
			c.settle(ctx, known, a.Name, a)
			delete(gone, a.Name)
		}
	}
	for name := range gone { // deleted while nothing was watching
		c.settle(ctx, known, name, nil)
	}
	for {
		e, err := view.Watcher.Next(ctx)
		if err != nil {
			return err
		}
		a, ok := e.Object.(*APIService)
		switch {
		case !ok || e.Type == client.Bookmark:
		case e.Type == client.Deleted:
			c.settle(ctx, known, a.Name, nil)
		default:
			c.settle(ctx, known, a.Name, a)
		}
	}
}

// settle puts a new version of an APIService into force; nil means that it is gone.
func (c *Controller) settle(ctx context.Context, known map[string]*APIService, name string, a *APIService) {
	old := known[name]
	if a == nil {
		delete(known, name)
	} else {
		known[name] = a
	}
	switch elsewhere := a != nil && a.Spec.Service != nil; {
	case elsewhere && old != nil && old.UID == a.UID && equality.Semantic.DeepEqual(old.Spec, a.Spec):
	case elsewhere:
		c.replace(ctx, name, a)
	case old != nil && old.Spec.Service != nil:
		c.replace(ctx, name, nil)
	}
	if a != nil && a.Spec.Service == nil && slices.ContainsFunc(a.Status.Conditions, func(cond Condition) bool { return cond.Type == Available && cond.Reason != "Local" }) {
		if err := c.report(ctx, a, local(metav1.Now())); err != nil { // it has had a Service
			c.log.Warn("cannot update the status of an APIService", zap.String("name", name), zap.Error(err))
		}
	}
}

// replace ends a server and begins with the one that an APIService names or, when that is nil, with the one that this program has, if it does.
func (c *Controller) replace(ctx context.Context, name string, a *APIService) {
	var next *server
	var tend func(context.Context)
	if a != nil {
		next, tend = c.outside(a)
	} else {
		for version, handler := range c.handlers {
			if nameOf(version) == name {
				next = inProcess(version, handler)
				next.fallback = c.cfg.Servers[version] == nil
				tend = func(ctx context.Context) { c.tend(ctx, next, next.look, nil) }
			}
		}
	}
	if next != nil {
		ctx, next.stop = context.WithCancel(ctx)
	}
	c.mu.Lock()
	old := c.servers[name]
	if a != nil && old != nil && old.uid == a.UID { // a change of the spec, such as of a priority, is no outage
		next.inherit(old)
	}
	if next == nil {
		delete(c.servers, name)
	} else {
		c.servers[name] = next
	}
	c.mu.Unlock()
	if old != nil {
		old.stop()
	}
	c.publish()
	if next != nil {
		c.tending.Go(func() { tend(ctx) })
	}
}

// outside makes the server behind an APIService's Service, and what tends it.
func (c *Controller) outside(a *APIService) (*server, func(context.Context)) {
	s, transport, err := c.remote(a)
	look := func(ctx context.Context) ([]metav1.APIResource, error) {
		if err != nil {
			return nil, err
		}
		if err := c.reachable(ctx, a.Spec.Service); err != nil {
			return nil, err
		}
		return s.look(ctx)
	}
	return s, func(ctx context.Context) {
		if transport != nil {
			defer transport.CloseIdleConnections()
		}
		c.tend(ctx, s, look, a)
	}
}

// tend looks at a server again and again, and writes what it finds into the APIService, if there is one.
func (c *Controller) tend(ctx context.Context, s *server, look func(context.Context) ([]metav1.APIResource, error), a *APIService) {
	var changed <-chan struct{}
	if a != nil {
		changed = c.watchService(ctx, a.Spec.Service)
	}
	for ctx.Err() == nil {
		resources, err := look(ctx)
		if ctx.Err() != nil {
			return
		}
		s.countOutage(err)
		if s.learn(resources, err == nil) {
			c.publish()
		}
		if s.fallback && err == nil {
			return
		}
		wait := lookEvery
		if err != nil {
			wait = retryEvery
		}
		if a != nil {
			if err := c.report(ctx, a, conditionOf(err)); err != nil {
				c.log.Debug("status of an APIService", zap.String("name", a.Name), zap.Error(err))
				wait = retryEvery
			}
		}
		select {
		case <-time.After(wait):
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (c *Controller) report(ctx context.Context, a *APIService, cond Condition) error {
	_, err := client.For(c.client, Type()).MutateStatus(ctx, "", a.Name, func(now *APIService) error {
		if now.UID == a.UID && equality.Semantic.DeepEqual(now.Spec, a.Spec) {
			now.setAvailable(cond)
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}
