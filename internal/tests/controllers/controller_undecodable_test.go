package controllers_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

type (
	crateSpec[N any] struct {
		Size N `json:"size"`
	}
	wideCrate   = kind.Object[crateSpec[int64], struct{}]
	narrowCrate = kind.Object[crateSpec[int32], struct{}]
)

const oversize = 3_000_000_000

var (
	wideCrates   = kind.Must(kind.Define[crateSpec[int64], struct{}]("example.com/v1", "Crate"))
	narrowCrates = kind.Must(kind.Define[crateSpec[int32], struct{}]("example.com/v1", "Crate"))
	lids         = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Lid"))
)

// depot is a control plane whose crates do not all fit the Go type of its remote client.
type depot struct {
	*agenttest.Fleet
	t      *testing.T
	remote client.Client
}

func inDepot(t *testing.T, test func(*testing.T, depot)) {
	synctest.Test(t, func(t *testing.T) {
		f := agenttest.New(t, controlplane.Config{Kinds: []*kind.Kind{wideCrates.Kind(), lids.Kind()}})
		k, err := f.ControlPlane().KubeconfigFor(t.Context(), authn.User{Name: "admin", Groups: []string{authn.GroupMasters}})
		require.NoError(t, err)
		c, err := https.New(https.Config{Server: k.Server, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: f.Dial})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		test(t, depot{Fleet: f, t: t, remote: c})
	})
}

// put creates or resizes a crate.
func (d depot) put(name string, size int64) *wideCrate {
	crates := client.For(d.Client(), wideCrates)
	crate, err := crates.Mutate(d.t.Context(), "default", name, func(c *wideCrate) error {
		c.Spec.Size = size
		return nil
	})
	if apierrors.IsNotFound(err) {
		crate = wideCrates.New()
		crate.Namespace, crate.Name, crate.Spec.Size = "default", name, size
		crate, err = crates.Create(d.t.Context(), crate)
	}
	require.NoError(d.t, err)
	d.Advance(time.Second)
	return crate
}

func (d depot) delete(name string) {
	require.NoError(d.t, client.For(d.Client(), wideCrates).Delete(d.t.Context(), "default", name))
	d.Advance(time.Second)
}

func runUntilCleanup(t *testing.T, r controller.Runnable) {
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(t.Context()) })
	t.Cleanup(running.Wait)
}

// calls collects what a handler or a reconciler has seen.
type calls struct {
	mu   sync.Mutex
	seen []string
}

func (c *calls) add(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = append(c.seen, fmt.Sprintf(format, args...))
}

func (c *calls) take() (seen []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen, c.seen = c.seen, nil
	return seen
}

func describeCrate(c *narrowCrate) string {
	if c == nil {
		return "none"
	}
	return fmt.Sprintf("%s:%d", c.Name, c.Spec.Size)
}

func TestUndecodableObjectFailsPlainRequests(t *testing.T) {
	inDepot(t, func(t *testing.T, d depot) {
		d.put("bad", oversize)
		crates := client.For(d.remote, narrowCrates)
		const want = "decode crates.example.com default/bad: spec.size"
		_, err := crates.List(t.Context())
		require.ErrorContains(t, err, want)
		_, err = crates.Get(t.Context(), "default", "bad")
		require.ErrorContains(t, err, want)
		w, err := crates.Watch(t.Context())
		require.NoError(t, err)
		defer w.Close()
		_, err = w.Next(t.Context())
		require.ErrorContains(t, err, "watch crates.example.com default/bad: spec.size")
	})
}

func TestInProcessInformerSetsAnUndecodableObjectAside(t *testing.T) {
	inDepot(t, func(t *testing.T, d depot) {
		d.put("listed", oversize)
		d.put("a", 1)
		var changes calls
		informer := controller.NewInformer(d.Client(), narrowCrates, controller.InformerConfig{})
		informer.OnChange(func(old, now *narrowCrate) { changes.add("%s>%s", describeCrate(old), describeCrate(now)) })
		runUntilCleanup(t, informer)
		d.put("added", oversize)
		d.put("a", oversize)
		d.put("b", 2)
		d.put("listed", 3)
		d.delete("a")
		require.Equal(t, []string{"none>a:1", "none>b:2", "none>listed:3", "a:1>none"}, changes.take())
		_, err := client.For(d.Client(), narrowCrates).List(t.Context())
		require.ErrorContains(t, err, "default/added")
	})
}

func TestInformerSetsAnUndecodableObjectAside(t *testing.T) {
	inDepot(t, func(t *testing.T, d depot) {
		d.put("listed", oversize)
		d.put("a", 1)
		var changes calls
		informer := controller.NewInformer(d.remote, narrowCrates, controller.InformerConfig{})
		informer.OnChange(func(old, now *narrowCrate) { changes.add("%s>%s", describeCrate(old), describeCrate(now)) })
		runUntilCleanup(t, informer)
		d.put("added", oversize)
		d.put("a", oversize)
		d.put("b", 2)
		d.delete("added")
		require.Equal(t, []string{"none>a:1", "none>b:2"}, changes.take())

		d.StopControlPlane() // the informer then lists again
		d.RestartControlPlane()
		d.Advance(time.Minute)
		require.Empty(t, changes.take())
		a, _ := informer.Get("default", "a")
		require.Equal(t, "a:1", describeCrate(a))

		d.put("listed", 3)
		d.put("b", oversize)
		d.put("b", 4)
		d.delete("a")
		require.Equal(t, []string{"none>listed:3", "b:2>b:4", "a:1>none"}, changes.take())
	})
}

func TestControllerDoesNotTakeAnUndecodableObjectForDeleted(t *testing.T) {
	inDepot(t, func(t *testing.T, d depot) {
		bad := d.put("bad", oversize)
		d.put("good", 1)
		child := lids.New()
		child.Namespace, child.Name = "default", "child"
		controller.SetOwner(bad, child, wideCrates.Kind())
		_, err := client.For(d.Client(), lids).Create(t.Context(), child)
		require.NoError(t, err)

		m, err := controller.NewManager(d.remote, controller.ManagerConfig{})
		require.NoError(t, err)
		var reconciled calls
		crates := controller.InformerFor(m, narrowCrates)
		reconcileCrate := func(_ context.Context, key controller.Key) (controller.Result, error) {
			crate, _ := crates.Get(key.Namespace, key.Name)
			reconciled.add("%s", describeCrate(crate))
			return controller.Result{}, nil
		}
		reconcileChild := func(_ context.Context, key controller.Key) (controller.Result, error) {
			if _, exists := crates.Get("default", "bad"); !exists && key == controller.KeyOf(child) {
				reconciled.add("an orphan")
			}
			return controller.Result{}, nil
		}
		_, err = controller.New(m, "crates", controller.ReconcilerFunc(reconcileCrate), controller.Config{},
			controller.For(narrowCrates), controller.Owns(lids, narrowCrates))
		require.NoError(t, err)
		_, err = controller.New(m, "children", controller.ReconcilerFunc(reconcileChild), controller.Config{},
			controller.For(lids), controller.From(crates, func(*narrowCrate) []controller.Key { return nil }))
		require.NoError(t, err)
		runUntilCleanup(t, m)
		d.Advance(time.Hour)
		require.Equal(t, []string{"good:1"}, reconciled.take())

		d.put("good", oversize)
		require.Empty(t, reconciled.take())
		events, err := client.For(d.Client(), kind.Event).List(t.Context())
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(events.Items), "decode crates.example.com default/good: spec.size")
		require.Contains(t, m.Explain(bad).String(), "decode crates.example.com default/bad: spec.size")

		d.put("bad", 2)
		require.Contains(t, reconciled.take(), "bad:2")
		d.delete("good")
		require.Equal(t, []string{"none"}, reconciled.take())
	})
}

// A reconciler that counts what an object owns would create a replacement.
func TestControllerDoesNotTakeAnUndecodableDependentForDeleted(t *testing.T) {
	inDepot(t, func(t *testing.T, d depot) {
		var owner kind.Instance
		for _, name := range []string{"other", "owner"} {
			lid := lids.New()
			lid.Namespace, lid.Name = "default", name
			var err error
			owner, err = client.For(d.Client(), lids).Create(t.Context(), lid)
			require.NoError(t, err)
		}
		crate := wideCrates.New()
		crate.Namespace, crate.Name, crate.Spec.Size = "default", "bad", oversize
		controller.SetOwner(owner, crate, lids.Kind())
		_, err := client.For(d.Client(), wideCrates).Create(t.Context(), crate)
		require.NoError(t, err)

		m, err := controller.NewManager(d.remote, controller.ManagerConfig{})
		require.NoError(t, err)
		var reconciled calls
		reconcile := func(_ context.Context, key controller.Key) (controller.Result, error) {
			reconciled.add("%s", key.Name)
			return controller.Result{}, nil
		}
		_, err = controller.New(m, "lids", controller.ReconcilerFunc(reconcile), controller.Config{},
			controller.For(lids), controller.Owns(narrowCrates, lids))
		require.NoError(t, err)
		runUntilCleanup(t, m)
		d.Advance(time.Hour)
		require.Equal(t, []string{"other"}, reconciled.take())
		require.Contains(t, m.Explain(owner).String(), "decode crates.example.com default/bad: spec.size")
		d.put("bad", 1)
		require.Equal(t, []string{"owner"}, reconciled.take())
	})
}

func TestControllerDoesNotTakeAnUndecodableStoredObjectForDeleted(t *testing.T) {
	dynamic := kind.Must(kind.Dynamic(kind.Kind{Version: "v1", Name: "Secret", Namespaced: true}))
	t.Run("the server's Go type", func(t *testing.T) { testUndecodableStoredSecret(t, kind.Untyped(kind.Secret.Kind())) })
	t.Run("another Go type", func(t *testing.T) { testUndecodableStoredSecret(t, kind.Untyped(dynamic.Kind())) })
}

func testUndecodableStoredSecret(t *testing.T, watched kind.Type[kind.Instance]) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		m, err := controller.NewManager(cp.Client, controller.ManagerConfig{})
		require.NoError(t, err)
		var reconciled calls
		secrets := controller.InformerFor(m, watched)
		reconcile := func(_ context.Context, key controller.Key) (controller.Result, error) {
			_, exists := secrets.Get(key.Namespace, key.Name)
			reconciled.add("%s exists: %t", key.Name, exists)
			return controller.Result{}, nil
		}
		_, err = controller.New(m, "secrets", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(watched))
		require.NoError(t, err)
		cp.Run(m)
		createOwned(cp, kind.Secret, "a", nil, nil)
		<-time.After(time.Second)
		corrupt := &store.PutRequest{Key: []byte("/registry/secrets/default/a"), Value: []byte("{")}
		_, err = cp.Server.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Put: corrupt}}})
		require.NoError(t, err)
		<-time.After(time.Minute)
		require.Equal(t, []string{"a exists: true"}, reconciled.take())

		controllertest.Delete(cp, kind.Secret, "default", "a", client.IgnoreReadError())
		<-time.After(6 * time.Minute)
		require.Equal(t, []string{"a exists: false"}, reconciled.take())
	})
}
