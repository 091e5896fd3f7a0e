package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// The application has a controller that follows a ConfigMap, on which no unit depends.
const (
	appController = "billing"
	appObject     = "price-list"
)

// loopFault is how a reconcile, or a request of an informer, does not work.
type loopFault string

const (
	loopFails loopFault = "fails"
	loopHangs loopFault = "hangs"
)

var errInjected = errors.New("the injected fault")

// breaker injects a loopFault into calls.
type breaker struct {
	mu       sync.Mutex
	fault    loopFault     // empty while calls work
	repaired chan struct{} // of the current fault
	hits     atomic.Int32
}

// set begins a fault, and returns the function that ends it.
func (b *breaker) set(fault loopFault) (repair func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault, b.repaired = fault, make(chan struct{})
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.fault = ""
		close(b.repaired)
	}
}

// pass returns the fault's error, or waits for its end.
func (b *breaker) pass(ctx context.Context) error {
	b.mu.Lock()
	fault, repaired := b.fault, b.repaired
	b.mu.Unlock()
	if fault == "" {
		return nil
	}
	b.hits.Add(1)
	if fault == loopFails {
		return errInjected
	}
	select {
	case <-repaired:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// loopFaults has the faults of the application's controller, of its source, and of one agent's watch of its units.
type loopFaults struct {
	reconciles, source, agentWatch breaker

	victim     atomic.Pointer[string] // the agent
	watches    sync.Map               // its keys are those of the source
	reconciled atomic.Pointer[string] // the latest price
}

func (l *loopFaults) addController(m *controller.Manager) error {
	cfg := controller.InformerConfig{Namespace: "default", Logger: m.Logger()}
	source := controller.NewInformer(sourceClient{Client: m.Client(), faults: l}, kind.ConfigMap, cfg)
	m.Add(source)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		err := l.reconciles.pass(ctx)
		if object, exists := source.Get(key.Namespace, key.Name); exists && err == nil && key.Name == appObject {
			l.reconciled.Store(new(object.Data["price"]))
		}
		return controller.Result{}, err
	}
	keys := func(object *corev1.ConfigMap) []controller.Key { return []controller.Key{controller.KeyOf(object)} }
	_, err := controller.New(m, appController, controller.ReconcilerFunc(reconcile), controller.Config{}, controller.From(source, keys))
	return err
}

// sourceClient is the client of the controller's informer.
type sourceClient struct {
	client.Client
	faults *loopFaults
}

func (c sourceClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if err := c.faults.source.pass(ctx); err != nil {
		return nil, err
	}
	return c.Client.Do(ctx, req)
}

func (c sourceClient) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	if err := c.faults.source.pass(ctx); err != nil {
		return nil, err
	}
	w, err := c.Client.Watch(ctx, req)
	if err == nil {
		c.faults.watches.Store(w, true)
	}
	return w, err
}

// Authorize breaks the requests by which the victim follows its units. Its heartbeats and its writes work.
func (l *loopFaults) Authorize(ctx context.Context, a authz.Attributes) (authz.Decision, error) {
	victim, follows := l.victim.Load(), a.Resource == daemons.Kind().Plural && (a.Verb == "list" || a.Verb == "watch")
	if victim == nil || !follows || !strings.HasSuffix(a.User.Name, ":"+*victim) {
		return authz.Decision{}, nil
	}
	return authz.Decision{Denied: l.agentWatch.pass(ctx) != nil}, nil
}

// setPrice gives the controller work, and returns a condition that holds once that is done.
func (s *service) setPrice(price string) func(context.Context) error {
	maps := client.For(s.client(), kind.ConfigMap)
	object := &corev1.ConfigMap{Data: map[string]string{"price": price}}
	object.Namespace, object.Name = "default", appObject
	s.must("delete "+appObject, client.IgnoreNotFound(maps.Delete(s.ctx, "default", appObject)))
	_, err := maps.Create(s.ctx, object)
	s.must("create "+appObject, err)
	return func(context.Context) error {
		if got := s.loops.reconciled.Load(); got == nil || *got != price {
			return fmt.Errorf("the controller has not reconciled the price %s", price)
		}
		return nil
	}
}

// sufferFrom waits until a breaker has had an effect, and lets that last.
func (s *service) sufferFrom(b *breaker, what string, names ...string) {
	s.eventually(what, startBound, func(context.Context) error {
		if b.hits.Load() == 0 {
			return errors.New("no call has met the fault")
		}
		return nil
	})
	s.suffer(breakdown{what: what, names: names})
}

func breakController(fault loopFault) func(*service) {
	return func(s *service) {
		repair := s.loops.reconciles.set(fault)
		s.setPrice("1")
		s.sufferFrom(&s.loops.reconciles, "the controller "+string(fault), appController, appObject)
		repair()
		s.await(progressCheck, s.apps[0], noticeBound, s.setPrice("2")) // a change ends the back-off
	}
}

func breakSource(fault loopFault) func(*service) {
	return func(s *service) {
		repair := s.loops.source.set(fault)
		for w := range s.loops.watches.Range {
			_ = w.(client.Watcher).Close() // it may have ended
		}
		reconciled := s.setPrice("1")
		s.sufferFrom(&s.loops.source, "the controller's source "+string(fault), appController, kind.ConfigMap.Kind().Name)
		repair()
		s.await(progressCheck, s.apps[0], noticeBound, reconciled)
	}
}

// breakAgentWatch returns a fault that leaves an agent alive, but ignorant of its units. Those that run must keep serving.
func breakAgentWatch(fault loopFault) func(*service) {
	return func(s *service) {
		m, resetAt := s.busyMachine(), time.Now()
		s.excused = func(q *request) bool {
			return q.began.Before(resetAt.Add(failoverTime)) || q.app.has("sleep") || !s.hadRunningUnit(q, q.began)
		}
		s.history.setFaulty(true)
		s.culprits.add(m.name)
		s.loops.victim.Store(&m.name)
		repair := s.loops.agentWatch.set(fault)
		s.net.reset(m.host)
		s.sufferFrom(&s.loops.agentWatch, fmt.Sprintf("the watch of the agent %s %s", m.name, fault), m.name)
		repair()
		s.repair()
	}
}

// reset closes all connections of a host.
func (n *network) reset(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.from == host || c.to == host {
			c.close()
		}
	}
}
