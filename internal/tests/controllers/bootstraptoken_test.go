package controllers_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/bootstraptoken"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestBootstrapTokensGoWhenTheyAreOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, bootstraptoken.New(cp.Manager))
		cp.Start()
		for name, tt := range map[string]struct{ namespace, expiration string }{
			"ends":      {"kube-system", time.Now().Add(time.Hour).Format(time.RFC3339)},
			"endless":   {"kube-system", ""},
			"elsewhere": {"default", time.Now().Add(time.Hour).Format(time.RFC3339)},
		} {
			cp.Apply(fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s, namespace: %s}\ntype: bootstrap.kubernetes.io/token\nstringData: {expiration: %q}", name, tt.namespace, tt.expiration))
		}
		time.Sleep(59 * time.Minute)
		cp.Idle()
		require.Len(t, controllertest.List(cp, kind.Secret, "kube-system"), 2)
		time.Sleep(2 * time.Minute)
		cp.Idle()
		left := controllertest.List(cp, kind.Secret, "kube-system")
		require.Len(t, left, 1)
		require.Equal(t, "endless", left[0].Name)
		require.Len(t, controllertest.List(cp, kind.Secret, "default"), 1)
	})
}
