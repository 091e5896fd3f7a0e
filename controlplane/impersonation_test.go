package controlplane_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestImpersonateAUserWithManyGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		require.NoError(t, f.start(first, controlplane.JoinConfig{}).ready())
		admin, err := f.planes[first].KubeconfigFor(t.Context(), authn.User{Name: "admin", Groups: []string{authn.GroupMasters}})
		require.NoError(t, err)

		user := authenticationv1.UserInfo{Username: "ann"}
		for i := range 2 * http.DefaultMaxHeaderValueCount {
			user.Groups = append(user.Groups, fmt.Sprint("team-", i))
		}
		remote, err := https.New(https.Config{
			Server: admin.Server, ServerName: "kubernetes", CAData: admin.CAData, CertData: admin.CertData, KeyData: admin.KeyData,
			Dial: f.dialer("laptop"), Impersonate: user,
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, remote.Close()) }()

		_, err = client.For(remote, kind.ConfigMap).List(t.Context())
		require.ErrorContains(t, err, `User "ann" cannot list`)
	})
}
