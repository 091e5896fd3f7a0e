package controllers_test

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func revisionOf(t assert.TestingT, obj kind.Instance) int64 {
	revision, err := client.ParseRevision(obj.GetResourceVersion())
	assert.NoError(t, err)
	return revision
}

func settings(name, value string) *corev1.ConfigMap {
	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name, cm.Data = "default", name, map[string]string{"value": value}
	return cm
}

// running makes informers of a control plane that run until the test ends.
func running[T kind.Instance](t *testing.T, cp *controllertest.ControlPlane, typ kind.Type[T], n int) []*controller.Informer[T] {
	out := make([]*controller.Informer[T], n)
	for i := range out {
		out[i] = controller.NewInformer(cp.Manager.Client(), typ, controller.InformerConfig{})
		require.NoError(t, out[i].AddIndex("value", func(obj T) []string {
			if cm, ok := any(obj).(*corev1.ConfigMap); ok {
				return []string{cm.Data["value"]}
			}
			return nil
		}))
		cp.Run(out[i])
	}
	for _, inf := range out {
		require.NoError(t, inf.Wait(t.Context()))
	}
	return out
}

// TestReadsShowWhatWasAcknowledged has writers that read at once what they wrote, in any informer and by any way, and others that read
// what they know to be written by somebody. Handlers are told every change in order meanwhile, and read too.
func TestReadsShowWhatWasAcknowledged(t *testing.T) {
	const writers, readers, rounds = 3, 2, 200
	cp := controllertest.New(t)
	informers, secrets := running(t, cp, kind.ConfigMap, 2), running(t, cp, kind.Secret, 1)[0]
	var written [writers]atomic.Int64 // the newest revision that the writer was told of
	name := func(w int) string { return fmt.Sprint("cm", w) }

	told := map[string]*corev1.ConfigMap{} // by the first informer
	informers[0].OnChange(func(old, now *corev1.ConfigMap) {
		key, newest := "", now
		if old != nil {
			key = old.Name
			if assert.NotNil(t, told[key]) && now != nil {
				assert.Same(t, told[key], old, "the old state is the one told before")
			}
		}
		if now == nil {
			assert.Equal(t, told[key].Data, old.Data, "a deletion has the last state")
			newest = old
			delete(told, key)
		} else {
			key = now.Name
			told[key] = now
		}
		if shown, ok := informers[0].Get("default", key); ok {
			assert.GreaterOrEqual(t, revisionOf(t, shown), revisionOf(t, newest), "the view shows what handlers are told")
		}
	})

	var writing, reading sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			ctx, cms := t.Context(), client.For(cp.Client, kind.ConfigMap)
			for n := range rounds {
				value := fmt.Sprint(w, "/", n)
				inf := informers[n%len(informers)]
				var now *corev1.ConfigMap
				var err error
				switch n % 4 {
				case 0:
					now, err = cms.Create(ctx, settings(name(w), value))
				case 1, 2:
					now, err = cms.Update(ctx, settings(name(w), value))
				case 3:
					secret := kind.Secret.New()
					secret.Namespace, secret.Name = "default", fmt.Sprint("s", w, "-", n)
					_, err = client.Transact(ctx, cp.Client, cms.DeleteRequest("default", name(w)), client.For(cp.Client, kind.Secret).CreateRequest(secret))
					_, there := secrets.Get("default", secret.Name)
					assert.True(t, there, "the other kind of a transaction")
				}
				if !assert.NoError(t, err) {
					return
				}
				shown, exists := inf.Get("default", name(w))
				if now == nil {
					assert.False(t, exists, "deleted in round %d", n)
					continue
				}
				if !assert.True(t, exists, "round %d", n) || !assert.Equal(t, now.ResourceVersion, shown.ResourceVersion) {
					return
				}
				written[w].Store(revisionOf(t, now))
				assert.Len(t, informers[(n+1)%2].ByIndex("value", value), 1)
				assert.Contains(t, informers[(n+1)%2].List(), shown)
			}
		})
	}
	stop, cancel := context.WithCancel(t.Context())
	var reads atomic.Int64
	for r := range readers {
		reading.Go(func() {
			for n := r; stop.Err() == nil; n++ {
				known := written[n%writers].Load()
				shown, ok := informers[n%2].Get("default", name(n%writers))
				if ok && known > 0 {
					reads.Add(1)
					assert.GreaterOrEqual(t, revisionOf(t, shown), known)
				}
			}
		})
	}
	writing.Wait()
	cancel()
	reading.Wait()
	require.Positive(t, reads.Load())
	for _, inf := range informers {
		require.Empty(t, inf.List())
	}
	require.NoError(t, informers[0].WaitRevision(t.Context(), written[0].Load()))
	synced := make(chan struct{})
	informers[0].OnChange(func(_, now *corev1.ConfigMap) { close(synced) }) // told after all that came before
	_, err := client.For(cp.Client, kind.ConfigMap).Create(t.Context(), settings("last", ""))
	require.NoError(t, err)
	<-synced
	require.Len(t, told, 1)
}

// TestWaitWriteOverAnEndedStream has streams that end while others write: a view may be late then, and WaitWrite says when it is not.
func TestWaitWriteOverAnEndedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		inf := running(t, cp, kind.ConfigMap, 1)[0]
		cms := client.For(cp.Client, kind.ConfigMap)
		_, err := cms.Create(t.Context(), settings("a", ""))
		require.NoError(t, err)
		late := 0
		for n := range 6 { // the pause before the next stream doubles each time
			require.Equal(t, 1, cp.Faults.EndWatches([]error{io.EOF, controllertest.Expired()}[n%2]))
			now, err := cms.Update(t.Context(), settings("a", fmt.Sprint(n)))
			require.NoError(t, err)
			if shown, ok := inf.Get("default", "a"); !ok || shown.ResourceVersion != now.ResourceVersion {
				late++
			}
			require.NoError(t, inf.WaitWrite(t.Context(), now))
			shown, _ := inf.Get("default", "a")
			require.Equal(t, now.ResourceVersion, shown.ResourceVersion)
		}
		require.Positive(t, late)
	})
}

// TestLateWriteIsFenced has a leader that was stopped for a while, and goes on to write before it knows that another leads.
func TestLateWriteIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		m, err := controller.NewManager(cp.Client, controller.ManagerConfig{LeaderElection: &controller.LeaderElection{Name: "lead", Identity: "a"}})
		require.NoError(t, err)
		leading := make(chan context.Context, 1)
		m.Add(controller.RunnableFunc(func(ctx context.Context) error {
			leading <- context.WithoutCancel(ctx)
			return nil
		}))
		done := make(chan error, 1)
		go func() { done <- m.Run(t.Context()) }()
		ctx, cms := <-leading, client.For(cp.Client, kind.ConfigMap)
		_, err = cms.Create(ctx, settings("by-the-leader", ""))
		require.NoError(t, err)
		controllertest.Mutate(cp, kind.Lease, "kube-system", "lead", func(l *coordinationv1.Lease) {
			*l.Spec.HolderIdentity = "b"
			*l.Spec.LeaseTransitions++
		})
		_, err = cms.Create(ctx, settings("too-late", ""))
		require.True(t, apierrors.IsForbidden(err), "%v", err)
		require.ErrorIs(t, <-done, controller.ErrLeadershipLost)
	})
}

// BenchmarkGet reads an informer: over the network there is nothing to look for, in the server's process there may be something new.
func BenchmarkGet(b *testing.B) {
	for name, opts := range map[string][]controllertest.Option{"remote": {controllertest.Remote(0)}, "in-process": nil} {
		b.Run(name, func(b *testing.B) {
			cp := controllertest.New(b, opts...)
			_, err := client.For(cp.Client, kind.ConfigMap).Create(b.Context(), settings("a", ""))
			require.NoError(b, err)
			inf := controller.NewInformer(cp.Manager.Client(), kind.ConfigMap, controller.InformerConfig{})
			cp.Run(inf)
			require.NoError(b, inf.Wait(b.Context()))
			for b.Loop() {
				if _, ok := inf.Get("default", "a"); !ok {
					b.Fatal("it is gone")
				}
			}
		})
	}
}
