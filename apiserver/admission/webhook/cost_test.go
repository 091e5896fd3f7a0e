package webhook_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// conditionAllocations returns the allocations of a create and an update of a large ConfigMap, under webhooks that do not match it.
func conditionAllocations(t *testing.T, kindOf string, webhooks int) (create, update float64) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		configMaps, data := client.For(p.client, kind.ConfigMap), map[string]string{}
		for i := range 1000 {
			data[fmt.Sprint("key-", i)] = "value"
		}
		stored, err := configMaps.Create(t.Context(), &corev1.ConfigMap{Namespace: "shop", Name: "stored", Data: data})
		require.NoError(t, err)

		const condition = `object.metadata.name == 'other' || (oldObject != null && oldObject.metadata.name == 'other')`
		var lines []string
		for i := range webhooks {
			lines = append(lines, fmt.Sprintf("w%d matchConditions: [{name: c, expression: %q}]", i, condition))
		}
		p.hooks(kindOf, "all", lines...)

		create = testing.AllocsPerRun(3, func() {
			_, err := configMaps.Create(t.Context(), &corev1.ConfigMap{Namespace: "shop", Name: "new", Data: data}, client.DryRun())
			require.NoError(t, err)
		})
		update = testing.AllocsPerRun(3, func() {
			changed := stored.DeepCopy()
			changed.Data["key-0"] = "changed"
			_, err := configMaps.Update(t.Context(), changed, client.DryRun())
			require.NoError(t, err)
		})
	})
	return create, update
}

func TestConditionsShareTheConvertedObject(t *testing.T) {
	for _, kindOf := range []string{"Mutating", "Validating"} {
		create, update := conditionAllocations(t, kindOf, 1)
		slowCreate, slowUpdate := conditionAllocations(t, kindOf, 40)
		require.Less(t, slowCreate, 3*create, kindOf)
		require.Less(t, slowUpdate, 3*update, kindOf)
	}
}
