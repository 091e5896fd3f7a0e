package controllers_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/accounttoken"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestAccountTokenSecretIsFilledAndGoesWithItsAccount(t *testing.T) {
	cp := controllertest.New(t)
	require.NoError(t, accounttoken.New(cp.Manager, accounttoken.Config{Sign: cp.Server.Tokens().Legacy, Authority: []byte("PEM")}))
	cp.Start()
	cp.Apply("apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: bot}\n---\napiVersion: v1\nkind: Secret\nmetadata: {name: other}\n---\n" +
		"apiVersion: v1\nkind: Secret\nmetadata: {name: key, annotations: {kubernetes.io/service-account.name: bot}}\ntype: kubernetes.io/service-account-token")
	cp.Idle()
	secret := controllertest.Get(cp, kind.Secret, "default", "key")
	require.Equal(t, "default", string(secret.Data["namespace"]))
	require.Equal(t, "PEM", string(secret.Data["ca.crt"]))
	id, ok, err := cp.Server.Tokens().Review(t.Context(), string(secret.Data["token"]))
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, "system:serviceaccount:default:bot", id.User.Name)

	controllertest.Mutate(cp, kind.Secret, "default", "key", func(s *corev1.Secret) { delete(s.Data, "token") })
	cp.Idle()
	_, ok, _ = cp.Server.Tokens().Review(t.Context(), string(controllertest.Get(cp, kind.Secret, "default", "key").Data["token"]))
	require.True(t, ok, "a new one is made for who asks again")

	controllertest.Delete(cp, kind.ServiceAccount, "default", "bot")
	cp.Idle()
	left := controllertest.List(cp, kind.Secret, "default")
	require.Len(t, left, 1)
	require.Equal(t, "other", left[0].Name)
}
