package controllers_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

const threeCounters = `
{apiVersion: example.com/v1, kind: Counter, metadata: {name: a, labels: {settings: one}}}
---
{apiVersion: example.com/v1, kind: Counter, metadata: {name: b, labels: {settings: two}}}
---
{apiVersion: example.com/v1, kind: Counter, metadata: {name: c, namespace: kube-system, labels: {settings: one}}}
`

// callsAfter returns how often each of threeCounters is reconciled because of a change.
func callsAfter(cp *controllertest.ControlPlane, change func()) map[string]int {
	calls := map[string]int{}
	time.Sleep(time.Minute)
	for _, c := range controllertest.List(cp, counters, "") {
		calls[c.Name] = -c.Status.Count
	}
	change()
	time.Sleep(time.Minute)
	for _, c := range controllertest.List(cp, counters, "") {
		calls[c.Name] += c.Status.Count
	}
	return calls
}

func usersOfSettings(ctx context.Context, c client.Client, settings *corev1.ConfigMap) (keys []controller.Key, _ error) {
	users := labels.SelectorFromSet(labels.Set{"settings": settings.Name})
	page, err := client.For(c, counters).List(ctx, client.InNamespace(settings.Namespace), client.Labels(users), client.Cached())
	for _, user := range page.Items {
		keys = append(keys, controller.KeyOf(user))
	}
	return keys, err
}

func TestLookupReconcilesTheUsersOfAnObject(t *testing.T) {
	// A Secret belongs to the ConfigMap of the same name, whose source comes later.
	usersOfSecret := func(ctx context.Context, c client.Client, secret *corev1.Secret) ([]controller.Key, error) {
		settings, err := client.For(c, kind.ConfigMap).Get(ctx, secret.Namespace, secret.Name)
		if err != nil {
			return nil, err
		}
		return usersOfSettings(ctx, c, settings)
	}
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		cp.Apply(threeCounters)
		sources := []controller.Source{controller.Lookup(kind.Secret, usersOfSecret), controller.Lookup(kind.ConfigMap, usersOfSettings)}
		cp.Deploy(controller.Define(counters, countCalls, sources...).Register)
		const secret = `{apiVersion: v1, kind: Secret, metadata: {name: two}}`
		for _, step := range []struct {
			change func()
			a, b   int
		}{
			{change: func() { controllertest.Create(cp, kind.ConfigMap, settings("one", "1")) }, a: 1},
			{change: func() { cp.Apply(secret) }},
			{change: func() { controllertest.Create(cp, kind.ConfigMap, settings("two", "1")) }, b: 1},
			{change: func() { controllertest.Delete(cp, kind.Secret, "default", "two") }, b: 1},
			{change: func() { controllertest.Delete(cp, kind.ConfigMap, "default", "one") }, a: 1},
		} {
			require.Equal(t, map[string]int{"a": step.a, "b": step.b, "c": 0}, callsAfter(cp, step.change))
		}
	})
}

func TestLookupLosesNoChangeToAnError(t *testing.T) {
	withCounters(t, func(t *testing.T, cp *controllertest.ControlPlane) {
		var once sync.Once
		mistaken := func(ctx context.Context, c client.Client, _ *corev1.ConfigMap) ([]controller.Key, error) {
			once.Do(func() {
				_, err := client.For(c, kind.Secret).List(ctx)
				assert.ErrorContains(t, err, "no cache of secrets: add a source")
				objects := client.For(c, counters)
				_, write := objects.Create(ctx, counters.New())
				_, watch := objects.Watch(ctx)
				_, limit := objects.List(ctx, client.Limit(1))
				_, field := objects.List(ctx, client.Fields(fields.OneTermEqualSelector("metadata.name", "a")))
				for _, err := range []error{write, watch, limit, field} {
					assert.ErrorContains(t, err, "can only get objects, and list them")
				}
			})
			return nil, errors.New("a mistake")
		}
		cp.Apply(threeCounters)
		cp.Deploy(controller.Define(counters, countCalls, controller.Lookup(kind.ConfigMap, mistaken)).Register)
		calls := callsAfter(cp, func() { controllertest.Create(cp, kind.ConfigMap, settings("one", "1")) })
		require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, calls)

		incomplete := controller.Define(counters, countCalls, controller.Lookup(kind.ConfigMap, nil))
		require.ErrorContains(t, incomplete.Register(cp.Manager), "needs a kind and a function")
	})
}
