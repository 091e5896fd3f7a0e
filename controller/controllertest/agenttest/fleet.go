package agenttest

import (
	"context"
	"net"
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
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

const (
	apiHost    = "192.0.2.1" // exists only in memory
	apiAddress = apiHost + ":6443"
	waitLimit  = time.Hour // of virtual time
)

// Fleet is a control plane and its agents.
type Fleet struct {
	t       testing.TB
	cfg     controlplane.Config
	plane   atomic.Pointer[controlplane.ControlPlane]
	stop    func() error // nil while the control plane is stopped
	agents  atomic.Int64
	dialers syncmap.Map // a dialFunc by address
	ports   memnet.Network

	planMu sync.Mutex
	plan   *assembly.Plan // of cfg.Parts, with the runs that the test has replaced
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// New starts a control plane and waits until it is ready. It replaces DataDir, Listen, Listener and each Dial in cfg.
func New(t testing.TB, cfg controlplane.Config) *Fleet {
	t.Helper()
	switch {
	case !inBubble():
		t.Fatalf("agenttest: New needs virtual time: call it inside synctest.Test")
	case cfg.Member != nil || len(cfg.Join.Servers) > 0:
		t.Fatalf("agenttest: New runs a single control plane: leave Member and Join empty")
	}
	f := &Fleet{t: t, plan: assembly.Collect(cfg.Parts)}
	cfg.DataDir, cfg.Listen, cfg.Join.Dial = t.TempDir(), "", f.dial
	cfg.Hosts = append([]string{apiHost}, cfg.Hosts...) // so that its kubeconfigs work with Dial
	cfg.Agents = assembly.WithEntries(f.plan, cfg.Agents, poolOf)
	for i := range cfg.Agents {
		cfg.Agents[i].Dial = f.dial
	}
	f.cfg = cfg
	t.Cleanup(f.StopControlPlane)
	f.RestartControlPlane()
	return f
}

// ControlPlane returns the current control plane, which each restart replaces.
func (f *Fleet) ControlPlane() *controlplane.ControlPlane { return f.plane.Load() }

// Client returns the administrator's client of the current control plane. Call it again after a restart.
func (f *Fleet) Client() client.Client { return f.ControlPlane().Client() }

// Dial connects to the address of a unit's TCP or UDP port, or to the control plane's URL, as a client on the machines' network would.
// Units and any other goroutine may call it. Agent.Cut does not affect it.
func (f *Fleet) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if address == apiAddress {
		return f.dial(ctx, network, address)
	}
	return f.ports.Dial(ctx, network, address)
}

// StopControlPlane stops the control plane, if it runs, and waits for it.
func (f *Fleet) StopControlPlane() {
	f.t.Helper()
	if stop := f.stop; stop != nil {
		f.stop = nil
		f.must("run the control plane", stop())
	}
}

// RestartControlPlane stops the control plane if it runs, starts it with the same data, and waits until it is ready.
func (f *Fleet) RestartControlPlane() {
	f.t.Helper()
	f.StopControlPlane()
	listener := memnet.Listen(apiAddress)
	f.cfg.Listener = listener
	plane, err := controlplane.New(f.cfg)
	f.must("configure the control plane", err)
	f.dialers.Store(apiAddress, listener.DialContext)
	running, stop := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() { result <- plane.Run(running) }()
	f.plane.Store(plane)
	f.stop = func() error {
		stop()
		return <-result
	}
	ctx, cancel := context.WithTimeout(running, waitLimit)
	defer cancel()
	f.must("start the control plane", plane.Ready(ctx))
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
