package controllers_test

import (
	"bytes"
	"context"
	"errors"
	"log"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestFinalize(t *testing.T) {
	const finalizer = "example.com/cleanup"
	ctx, maps := t.Context(), client.For(controllertest.New(t).Client, kind.ConfigMap)
	cleanups, failure := 0, errors.New("storage is down")
	finalize := func(cm *corev1.ConfigMap) (bool, error) {
		return controller.Finalize(ctx, maps, cm, finalizer, func(context.Context, *corev1.ConfigMap) error { cleanups++; return failure })
	}
	get := func() *corev1.ConfigMap {
		cm, err := maps.Get(ctx, "default", "a")
		require.NoError(t, err)
		return cm
	}
	create := func() *corev1.ConfigMap {
		cm, err := maps.Create(ctx, settings("a", "1"))
		require.NoError(t, err)
		deleted, err := finalize(cm)
		require.NoError(t, err)
		require.False(t, deleted)
		require.Equal(t, []string{finalizer}, get().Finalizers)
		return cm
	}
	unfinalized := create()
	_, err := finalize(unfinalized)
	require.True(t, apierrors.IsConflict(err), "a stale object must not overwrite finalizers: %v", err)

	alive := get()
	require.NoError(t, maps.Delete(ctx, "default", "a"))
	deleting := get()
	deleted, err := finalize(deleting)
	require.ErrorIs(t, err, failure)
	require.True(t, deleted)
	require.Equal(t, []string{finalizer}, get().Finalizers)

	failure = nil
	deleted, err = finalize(deleting)
	require.NoError(t, err)
	require.True(t, deleted)
	deleted, err = finalize(unfinalized)
	require.NoError(t, err)
	require.True(t, deleted, "the object is gone")
	deleted, err = finalize(alive)
	require.NoError(t, err)
	require.True(t, deleted, "a stale cache must not let the controller create what nothing would clean up")

	create()
	_, err = finalize(deleting)
	require.NoError(t, err)
	require.Equal(t, 2, cleanups, "a stale cache must not clean up after a new object of the same name")
	require.Equal(t, []string{finalizer}, get().Finalizers)
}

func TestSetCondition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		obj, began := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Generation: 4}}, time.Now()
		var conditions []metav1.Condition
		ready := metav1.Condition{Type: "Ready", Status: metav1.ConditionFalse, Reason: "Waiting", Message: "x" + strings.Repeat("é", 20000)}
		require.True(t, controller.SetCondition(&conditions, obj, ready))
		time.Sleep(time.Minute)
		require.False(t, controller.SetCondition(&conditions, obj, ready))
		require.Len(t, conditions[0].Message, 32767)
		require.Equal(t, int64(4), conditions[0].ObservedGeneration)
		require.True(t, conditions[0].LastTransitionTime.Time.Equal(began))
		ready.Status = metav1.ConditionTrue
		require.True(t, controller.SetCondition(&conditions, obj, ready))
		require.True(t, conditions[0].LastTransitionTime.Time.Equal(time.Now()))
	})
}

func TestCreateOrUpdate(t *testing.T) {
	ctx, maps := t.Context(), client.For(controllertest.New(t).Client, kind.ConfigMap)
	calls := 0
	label := func(cm *corev1.ConfigMap) error {
		if calls++; calls == 1 { // another writer creates the object first
			_, err := maps.Create(ctx, settings("a", "theirs"))
			require.NoError(t, err)
		}
		cm.Labels = map[string]string{"mine": "yes"}
		return nil
	}
	raced, err := maps.CreateOrUpdate(ctx, "default", "a", label)
	require.NoError(t, err)
	require.Equal(t, []string{"theirs", "yes"}, []string{raced.Data["value"], raced.Labels["mine"]})
	again, err := maps.CreateOrUpdate(ctx, "default", "a", label)
	require.NoError(t, err)
	require.Equal(t, raced.ResourceVersion, again.ResourceVersion)
	created, err := maps.CreateOrUpdate(ctx, "default", "b", label)
	require.NoError(t, err)
	require.Equal(t, "yes", created.Labels["mine"])
	_, err = maps.CreateOrUpdate(ctx, "default", "c", func(cm *corev1.ConfigMap) error { cm.Name = "d"; return nil })
	require.ErrorContains(t, err, "renamed")
}

func TestOwnersAreChecked(t *testing.T) {
	k := kind.ConfigMap.Kind()
	first, second, child := settings("first", ""), settings("second", ""), settings("child", "")
	require.ErrorContains(t, controller.Own(first, child, k), "has no UID")
	first.UID, second.UID = "1", "2"
	require.NoError(t, controller.Own(first, child, k))
	require.NoError(t, controller.Own(first, child, k))
	require.ErrorContains(t, controller.Own(second, child, k), "controlled by ConfigMap first")
	require.True(t, controller.OwnedBy(child, first))

	first.Namespace = "other"
	require.ErrorContains(t, controller.Own(first, child, k), "same namespace")
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	controller.SetOwner(first, child, k)
	require.Contains(t, logged.String(), "other/first cannot own default/child")
}

func TestResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		var runs atomic.Int32
		count := controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
			runs.Add(1)
			return controller.Result{RequeueAfter: 24 * time.Hour}, nil
		})
		onlyA := controller.Where(func(_, cm *corev1.ConfigMap) bool { return cm != nil && cm.Name == "a" })
		_, err := controller.New(cp.Manager, "resync", count, controller.Config{Resync: time.Hour}, controller.For(kind.ConfigMap, onlyA))
		require.NoError(t, err)
		cp.Start()
		maps := client.For(cp.Client, kind.ConfigMap)
		for _, name := range []string{"a", "b"} {
			_, err = maps.Create(t.Context(), settings(name, ""))
			require.NoError(t, err)
		}
		time.Sleep(3*time.Hour + time.Minute)
		require.Equal(t, int32(4), runs.Load())
		require.NoError(t, maps.Delete(t.Context(), "default", "a"))
		time.Sleep(10 * time.Hour)
		require.Equal(t, int32(5), runs.Load(), "resyncs end with the object")

		_, err = controller.New(cp.Manager, "no source", count, controller.Config{Resync: time.Hour})
		require.ErrorContains(t, err, "needs a For source")
	})
}

func TestCacheSyncTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		unserved := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Widget"))
		run := func(add func(m *controller.Manager)) error {
			m, err := controller.NewManager(cp.Client, controller.ManagerConfig{CacheSyncTimeout: time.Minute})
			require.NoError(t, err)
			controller.InformerFor(m, kind.Pod)
			add(m)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			return m.Run(ctx)
		}
		err := run(func(m *controller.Manager) {
			controller.InformerFor(m, unserved)
			controller.InformerFor(m, kind.Secret)
		})
		require.ErrorContains(t, err, "informer of widgets.example.com")
		require.True(t, apierrors.IsNotFound(err), err)
		require.NotContains(t, err.Error(), "secrets")
		require.NoError(t, run(func(m *controller.Manager) {
			require.NoError(t, m.Optionally(func() error { controller.InformerFor(m, unserved); return nil }))
		}))
	})
}

func TestMistakesAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		_, err := client.For(cp.Client, kind.ConfigMap).Create(t.Context(), settings("a", "1"))
		require.NoError(t, err)
		core, logs := observer.New(zap.WarnLevel)
		m, err := controller.NewManager(cp.Client, controller.ManagerConfig{Logger: zap.New(core), LeaderElection: &controller.LeaderElection{Name: "x", Namespace: "missing"}})
		require.NoError(t, err)
		maps := controller.InformerFor(m, kind.ConfigMap)
		for _, name := range []string{"shared", "clash"} {
			require.NoError(t, maps.AddIndex(name, func(cm *corev1.ConfigMap) []string { return []string{cm.Name} }))
		}
		require.NoError(t, maps.AddIndex("shared", func(cm *corev1.ConfigMap) []string { return []string{cm.GetName()} }))
		require.NoError(t, maps.AddIndex("clash", func(cm *corev1.ConfigMap) []string { return []string{cm.Namespace} }))
		require.Empty(t, maps.ByIndex("typo", "a"))
		require.Empty(t, maps.ByIndex("typo", "b"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, m.Run(ctx))

		all := logs.All()
		require.Len(t, all, 3)
		require.Contains(t, all[0].Message, `no index "typo"`)
		require.Contains(t, all[1].Message, `index "clash" of configmaps was added twice`)
		require.Contains(t, all[2].Message, `cannot use the Lease missing/x`)
		require.Contains(t, all[2].Message, `namespaces "missing" not found`)
	})
}
