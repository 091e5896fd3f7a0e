package controller

import (
	"context"
	"errors"
	"log"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

var errBroken = errors.New("broken")

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func standardLog(t *testing.T) *strings.Builder {
	var printed strings.Builder
	old := log.Writer()
	log.SetOutput(&printed)
	t.Cleanup(func() { log.SetOutput(old) })
	return &printed
}

func troubledNames(m *Manager) []string {
	var names []string
	for _, t := range m.Troubles() {
		names = append(names, t.Key.Name)
	}
	return names
}

func TestTroublesListKeysThatFailOrHang(t *testing.T) {
	clients(t, func(t *testing.T, _ *fake, c client.Client) {
		m, began := newTestManager(t, c), time.Now()
		repaired := make(chan struct{})
		conflict := apierrors.NewConflict(kind.ConfigMap.Kind().GroupResource(), "x", errBroken)
		_, err := New(m, "c", ReconcilerFunc(func(_ context.Context, key Key) (Result, error) {
			switch age := time.Since(began); {
			case key.Name == "terminal":
				return Result{}, Terminal(errBroken)
			case key.Name == "failing" && age < time.Minute:
				return Result{}, errBroken
			case key.Name == "passing" && age < 9*time.Second, key.Name == "contested" && age < time.Minute:
				return Result{}, conflict
			case key.Name == "slow":
				time.Sleep(44 * time.Second)
			case key.Name == "hung":
				<-repaired
			}
			return Result{}, nil
		}), Config{Workers: 3}, For(kind.ConfigMap))
		require.NoError(t, err)
		for _, name := range []string{"terminal", "failing", "passing", "contested", "slow", "hung", "fine"} {
			create(t, c, configMap("a", name, ""))
		}
		runs(t, m)
		advance(9 * time.Second)
		require.Equal(t, []Trouble{{
			Controller: "c", Kind: kind.ConfigMap.Kind(), Key: Key{Namespace: "a", Name: "terminal"},
			Since: began, Failures: 1, Err: Terminal(errBroken), Terminal: true,
		}}, m.Troubles())
		advance(time.Second)
		require.ElementsMatch(t, []string{"terminal", "failing"}, troubledNames(m))
		advance(33 * time.Second)
		require.ElementsMatch(t, []string{"terminal", "failing", "contested"}, troubledNames(m))
		advance(time.Hour)
		require.ElementsMatch(t, []string{"terminal", "hung"}, troubledNames(m))
		require.Contains(t, m.Troubles(), Trouble{
			Controller: "c", Kind: kind.ConfigMap.Kind(), Key: Key{Namespace: "a", Name: "hung"}, Since: began, Running: began, Hung: true,
		})

		close(repaired)
		_, err = c.Do(t.Context(), &client.Request{Verb: client.Delete, Kind: kind.ConfigMap.Kind(), Namespace: "a", Name: "terminal"})
		require.NoError(t, err)
		advance(time.Second)
		require.Empty(t, m.Troubles())
	})
}

func TestTerminalErrorOutlivesTheRecordsOfOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		m := newTestManager(t, f)
		ctrl, err := New(m, "c", ReconcilerFunc(func(context.Context, Key) (Result, error) {
			return Result{}, Terminal(errBroken)
		}), Config{}, For(kind.ConfigMap))
		require.NoError(t, err)
		create(t, f, configMap("a", "stored", ""))
		runs(t, m)
		advance(time.Second)
		for n := range 10010 {
			ctrl.Enqueue(Key{Name: strconv.Itoa(n)})
		}
		advance(time.Second)
		require.Equal(t, []string{"stored"}, troubledNames(m))
	})
}

func TestTroublesListInformers(t *testing.T) {
	clients(t, func(t *testing.T, f *fake, c client.Client) {
		m, began, printed := newTestManager(t, c), time.Now(), standardLog(t)
		InformerFor(m, kind.ConfigMap)
		require.NoError(t, m.Optionally(func() error {
			InformerFor(m, kind.Secret)
			return nil
		}))
		var failing, hanging atomic.Bool
		repaired := make(chan struct{})
		f.setHook(func(req *client.Request) error {
			switch {
			case req.Kind == kind.Secret.Kind():
				return apierrors.NewNotFound(req.Kind.GroupResource(), "")
			case failing.Load():
				return errBroken
			case hanging.Load():
				<-repaired
			}
			return nil
		})
		failing.Store(true)
		runs(t, m)
		advance(9 * time.Second)
		require.Empty(t, m.Troubles())
		advance(30 * time.Second)
		all := m.Troubles()
		require.Len(t, all, 1)
		require.Equal(t, Trouble{Kind: kind.ConfigMap.Kind(), Since: began, Failures: all[0].Failures, Err: errBroken}, all[0])

		failing.Store(false)
		advance(time.Minute)
		require.Empty(t, m.Troubles())

		hanging.Store(true)
		f.disconnect(errBroken)
		advance(44 * time.Second)
		require.Empty(t, m.Troubles())
		advance(2 * time.Second)
		all = m.Troubles()
		close(repaired)
		require.Len(t, all, 1)
		require.Equal(t, Trouble{Kind: kind.ConfigMap.Kind(), Since: all[0].Running, Running: all[0].Running, Hung: true}, all[0])
		require.Regexp(t, "^.*cannot list or watch, and keeps trying: broken\n.*waiting for the server for 45s\n$", printed.String())
		advance(time.Second)
		require.Empty(t, m.Troubles())
	})
}

func TestControllerWithoutLoggerPrintsOnce(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		m := newTestManager(t, f)
		limited := func(context.Context, client.Client, *corev1.ConfigMap) (Result, error) {
			return Result{RequeueAfter: time.Minute}, errBroken
		}
		require.NoError(t, Define(kind.ConfigMap, limited).Register(m))
		create(t, f, configMap("a", "b", ""))
		runs(t, m)
		advance(41 * time.Second)
		require.Equal(t, 14, m.Troubles()[0].Failures)
		advance(24 * time.Hour)
	})
	require.Regexp(t, "^.*a/b returned an error and Result.RequeueAfter.*\n.*a/b is failing: broken\n$", printed.String())
}
