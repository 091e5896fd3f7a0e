package envtestsuite

import (
	"testing"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

func TestAddUser(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		env := &envtest.Environment{}
		attach(t, &suite, env)
		require.ErrorContains(t, suite.AllowUsers(&envtest.APIServer{}), "last passed to Suite.Attach")
		require.NoError(t, suite.AllowUsers(env.ControlPlane.GetAPIServer()))
		require.Contains(t, string(env.KubeConfig), "server: https://managertest.invalid")

		for _, base := range []*rest.Config{nil, env.Config, suite.ControlPlane().REST} {
			user, err := env.AddUser(envtest.User{Name: "ann", Groups: []string{"tenants"}}, base)
			require.NoError(t, err)
			c, err := client.New(user.Config(), client.Options{})
			require.NoError(t, err)

			review := &authenticationv1.SelfSubjectReview{}
			require.NoError(t, c.Create(t.Context(), review))
			require.Equal(t, "ann", review.Status.UserInfo.Username)
			require.ElementsMatch(t, []string{"tenants", "system:authenticated"}, review.Status.UserInfo.Groups)
			require.True(t, apierrors.IsForbidden(c.List(t.Context(), &corev1.SecretList{})))

			kubeconfig, err := user.KubeConfig()
			require.NoError(t, err)
			require.Contains(t, string(kubeconfig), "server: https://managertest.invalid")
		}
	})
}
