package controller

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestAttemptHasTheDateOfAnotherDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().UTC()
		a := Attempt{Began: now, Message: "waits", Next: now.Add(24 * time.Hour)}
		require.Contains(t, a.String(), " at 00:00:00: waits; next reconcile at 2000-01-02 00:00:00")
	})
}

func TestExplain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFake()
		m := newTestManager(t, c)
		say := func(r Result, err error) Reconciler {
			return ReconcilerFunc(func(_ context.Context, key Key) (Result, error) {
				if key.Name == "owned" && r.Message != "" {
					return Result{Message: "it is not ready"}, nil
				}
				return r, err
			})
		}
		add := func(name string, r Reconciler, sources ...Source) {
			_, err := New(m, name, r, Config{}, sources...)
			require.NoError(t, err)
		}
		add("calm", say(Result{}, nil), For(kind.ConfigMap))
		add("waits", say(Result{RequeueAfter: time.Hour, Message: "it rains"}, nil), For(kind.ConfigMap))
		add("fails", say(Result{}, errors.New("no network")), For(kind.ConfigMap, func(_, now kind.Instance) bool { return now != nil && now.GetName() == "a" }))
		add("hangs", ReconcilerFunc(func(ctx context.Context, _ Key) (Result, error) {
			<-ctx.Done()
			return Result{}, nil
		}), For(kind.ConfigMap))
		add("others", say(Result{Message: "not about this kind"}, nil), For(kind.Pod))
		runs(t, m)
		<-m.Leading()
		owner := create(t, c, configMap("ns", "a", "1"))
		owned := configMap("ns", "owned", "1")
		SetOwner(owner, owned, kind.ConfigMap.Kind())
		create(t, c, owned)
		<-time.After(time.Second)
		synctest.Wait()
		got := m.Explain(&corev1.ConfigMap{ObjectMeta: configMap("ns", "a", "").ObjectMeta})
		began := "00:00:00"
		require.Equal(t, strings.ReplaceAll(`calm ns/a at NOW, as ConfigMap ns/a added: nothing is left to do
waits ns/a at NOW, as ConfigMap ns/a added: it rains; next reconcile at 01:00:00
fails ns/a at NOW, as retried: failed 8 times in a row: no network; next reconcile at 00:00:01
hangs ns/a; reconciling since NOW
waits ns/owned at NOW, as ConfigMap ns/owned added: it is not ready`, "NOW", began), got.String())

		require.Equal(t, "no controller manages this object, or it does not exist", m.Explain(kind.Node.New()).String())
		require.Empty(t, m.Explain(nil))

		require.NoError(t, client.For(c, kind.ConfigMap).Delete(t.Context(), "ns", "owned"))
		<-time.After(time.Second)
		synctest.Wait()
		for _, a := range m.Explain(owned) {
			require.NotEqual(t, "calm", a.Controller, "what is gone is forgotten")
		}
	})
}

func TestExplainReadsOnlyTheDependentsOfItsObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFake()
		m := newTestManager(t, c)
		all := InformerFor(m, kind.ConfigMap)
		runs(t, m)
		<-m.Leading()
		addFamily := func(name string) (owner *corev1.ConfigMap) {
			owner = create(t, c, configMap("ns", name, "1"))
			owned := configMap("ns", name+"-owned", "1")
			SetOwner(owner, owned, kind.ConfigMap.Kind())
			owned.OwnerReferences[0].Controller = nil
			create(t, c, owned)
			synctest.Wait()
			return owner
		}
		owner := addFamily("a")
		alone := testing.AllocsPerRun(10, func() { m.Explain(owner) })

		for i := range 100 {
			addFamily(fmt.Sprint("other-", i))
		}
		require.Less(t, testing.AllocsPerRun(10, func() { m.Explain(owner) }), alone+10)
		require.Len(t, all.Dependents(owner.UID), 1)
	})
}

// A lasting failure is reported at most once a minute, whatever its text, and not at all if the reconciler has reported it itself.
func TestEventsOfLastingFailures(t *testing.T) {
	for name, want := range map[string]struct {
		err    func(n int) error
		events int
		count  int32
	}{
		"the same text": {func(int) error { return errors.New("no network") }, 1, 14},
		"other texts":   {func(n int) error { return fmt.Errorf("no network at try %d", n) }, 10, 14},
		"in vain":       {func(int) error { return Terminal(errors.New("no such thing")) }, 1, 1},
		"told already":  {func(int) error { return Reported(errors.New("no network")) }, 0, 0},
		"soon over": {func(n int) error {
			if n > 7 {
				return nil
			}
			return errors.New("no network")
		}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFake()
				m := newTestManager(t, c)
				n := 0
				_, err := New(m, "c", ReconcilerFunc(func(context.Context, Key) (Result, error) {
					n++
					return Result{}, want.err(n)
				}), Config{MaxDelay: 5 * time.Minute}, For(kind.ConfigMap))
				require.NoError(t, err)
				create(t, c, configMap("a", "b", ""))
				runs(t, m)
				<-time.After(time.Hour)
				require.NoError(t, m.Idle(t.Context()))
				require.Len(t, c.objects["events"], want.events)
				var count int32
				for _, obj := range c.objects["events"] {
					e := obj.(*corev1.Event)
					count += e.Count
					require.Equal(t, "Warning FailedReconcile c", e.Type+" "+e.Reason+" "+e.Source.Component)
					require.Equal(t, "ConfigMap a/b", e.InvolvedObject.Kind+" "+e.InvolvedObject.Namespace+"/"+e.InvolvedObject.Name)
				}
				require.Equal(t, want.count, count)
			})
		})
	}
}
