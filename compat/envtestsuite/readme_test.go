package envtestsuite

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// TestSecretsExpire is the test in the README.
func TestSecretsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := managertest.New(t, managertest.Config{})
		cp.Deploy(managertest.Manager(ctrl.NewManager, ctrl.Options{Scheme: scheme}, setup))
		c, err := client.New(cp.Test, client.Options{})
		require.NoError(t, err)
		secrets := func() []corev1.Secret {
			cp.Idle() // until no controller has work left
			var list corev1.SecretList
			require.NoError(t, c.List(t.Context(), &list, client.InNamespace("default")))
			return list.Items
		}

		a := cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`)[0]
		cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: b}}`)
		require.Len(t, secrets(), 2)
		require.NoError(t, c.Delete(t.Context(), a.(client.Object)))
		require.Len(t, secrets(), 1) // garbage collection
		time.Sleep(time.Hour)        // returns at once
		require.Empty(t, secrets())
	})
}
