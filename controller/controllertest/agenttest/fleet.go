package agenttest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

const waitLimit = time.Hour // of virtual time

// Fleet is a control plane and its agents.
type Fleet struct {
	t       testing.TB
	alive   context.Context // canceled at the end of the test, after the members have stopped
	members []*Member
	current atomic.Int32 // the index of the member that Client uses
	release atomic.Pointer[release]
	agents  atomic.Int64
	dialers syncmap.Map // a dialFunc by address
	ports   memnet.Network

	changesMu sync.Mutex
	changes   []runnerChange
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// New starts a single control plane and waits until it is ready. It replaces DataDir, Listen, Listener and each Dial in cfg.
func New(t testing.TB, cfg controlplane.Config) *Fleet {
	t.Helper()
	return newFleet(t, "New", []controlplane.Config{cfg})
}

func newFleet(t testing.TB, caller string, configs []controlplane.Config) *Fleet {
	t.Helper()
	if !inBubble() {
		t.Fatalf("agenttest: %s needs virtual time: call it inside synctest.Test", caller)
	}
	alive, end := context.WithCancel(context.Background())
	t.Cleanup(end)
	f := &Fleet{t: t, alive: alive}
	for i, cfg := range configs {
		// The addresses exist only in memory. They are odd, since 192.0.2.2 is that of the agents.
		m := &Member{fleet: f, name: fmt.Sprint("member-", i+1), host: fmt.Sprint("192.0.2.", 2*i+1), dir: t.TempDir()}
		m.configure(caller, cfg)
		f.members = append(f.members, m)
	}
	f.release.Store(newRelease(f.members[0].cfg))
	t.Cleanup(f.StopControlPlane)
	f.found()
	return f
}

// ControlPlane returns the current control plane, which each restart replaces. Of several, it is the one that Client uses now.
func (f *Fleet) ControlPlane() *controlplane.ControlPlane { return f.currentMember().ControlPlane() }

// Client returns the administrator's client. With a single control plane, call it again after a restart.
//
// With several, the client fails over: it uses one member until that is stopped or cut off, and then the next. Its requests and watches at
// that member end with 503, and so do new ones while there is no quorum. As in production, a write during a failover can fail, and may
// have been applied all the same. Call Leader first to avoid that.
func (f *Fleet) Client() client.Client {
	if f.replicated() {
		return failoverClient{fleet: f}
	}
	return f.ControlPlane().Client()
}

// Dial connects to the address of a unit's TCP or UDP port, or to a control plane's URL, as a client on the machines' network would.
// Units and any other goroutine may call it. Agent.Cut does not affect it.
func (f *Fleet) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if slices.ContainsFunc(f.members, func(m *Member) bool { return m.address() == address }) {
		return f.dial(ctx, network, address)
	}
	return f.ports.Dial(ctx, network, address)
}

// StopControlPlane stops all members that run, and waits for them.
func (f *Fleet) StopControlPlane() {
	f.t.Helper()
	f.stop(f.members...)
}

// RestartControlPlane stops all members that run, starts all with the same data, and waits like Member.Restart.
func (f *Fleet) RestartControlPlane() {
	f.t.Helper()
	f.StopControlPlane()
	for _, m := range f.members {
		m.start(controlplane.JoinConfig{})
	}
	f.awaitReady(f.members...)
}

// Advance lets virtual time pass, and then waits until every goroutine is blocked.
func (f *Fleet) Advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// WaitFor advances virtual time until an object exists and satisfies cond, and returns the object, which must not be modified. cond may
// miss a state that is replaced immediately. After an hour of virtual time, the test fails with the last state.
func WaitFor[T kind.Instance](f *Fleet, t kind.Type[T], namespace, name string, cond func(T) bool) T {
	f.t.Helper()
	return wait(f, t, namespace, name, func(obj T, exists bool) bool { return exists && cond(obj) })
}

// WaitGone is like WaitFor, but waits until the object does not exist.
func WaitGone[T kind.Instance](f *Fleet, t kind.Type[T], namespace, name string) {
	f.t.Helper()
	wait(f, t, namespace, name, func(_ T, exists bool) bool { return !exists })
}

func wait[T kind.Instance](f *Fleet, t kind.Type[T], namespace, name string, cond func(T, bool) bool) T {
	f.t.Helper()
	var running sync.WaitGroup
	defer running.Wait()
	f.awaitFailover()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	_, err := client.For(f.Client(), t).Get(ctx, namespace, name) // an informer would retry an error silently
	f.must("wait for "+name, client.IgnoreNotFound(err))
	one := controller.NewInformer(f.Client(), t, controller.InformerConfig{Namespace: namespace, FieldSelector: "metadata.name=" + name})
	running.Go(func() { _ = one.Run(ctx) }) // fails only if it runs twice
	obj, err := one.WaitFor(ctx, namespace, name, cond)
	if err != nil {
		state := []byte("it does not exist")
		if last, exists := one.Get(namespace, name); exists {
			last = t.Copy(last)
			last.SetManagedFields(nil)
			state, _ = yaml.Marshal(last) // it was stored, so it can be encoded
		}
		f.t.Fatalf("agenttest: after %s: %v\nthe last state:\n%s", waitLimit, err, state)
	}
	synctest.Wait()
	return obj
}

func (f *Fleet) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if dial, ok := f.dialers.Load(address); ok {
		return dial.(dialFunc)(ctx, network, address)
	}
	return nil, &net.OpError{Op: "dial", Net: network, Addr: memnet.Addr(address), Err: syscall.ECONNREFUSED}
}

func (f *Fleet) must(what string, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatalf("agenttest: %s: %v", what, err)
	}
}

func inBubble() (ok bool) {
	defer func() { ok = recover() == nil }()
	synctest.Wait()
	return true
}
