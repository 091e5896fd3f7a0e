package apiserver_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestWatchOfOneSecretIsAuthorizedForEachChange(t *testing.T) {
	for name, tt := range map[string]struct {
		failure error
		want    func(error) bool
	}{
		"denied":               {nil, apierrors.IsForbidden},
		"the authorizer fails": {errors.New("no quorum"), apierrors.IsServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var denied atomic.Bool
				s, c := start(t, func(cfg *apiserver.Config) {
					cfg.Kinds = append(cfg.Kinds, kind.Secret.Kind())
					cfg.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
						if denied.Load() && a.User.Name == "joe" {
							return authz.Decision{}, tt.failure
						}
						return authz.Decision{Allowed: true}, nil
					})
				})
				ctx, secrets := t.Context(), client.For(c, kind.Secret)
				byName := client.Fields(fields.OneTermEqualSelector("metadata.name", "a"))
				w, err := client.For(s.Client(authn.User{Name: "joe"}), kind.Secret).Watch(ctx, client.InNamespace("default"), byName)
				require.NoError(t, err)
				defer func() { require.NoError(t, w.Close()) }()
				_, err = secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "a"}})
				require.NoError(t, err)
				e, err := w.Next(ctx)
				require.NoError(t, err)
				require.Equal(t, client.Added, e.Type)

				denied.Store(true)
				for _, value := range []string{"second", "third"} {
					_, err = secrets.Mutate(ctx, "default", "a", func(s *corev1.Secret) error {
						s.Data = map[string][]byte{"value": []byte(value)}
						return nil
					})
					require.NoError(t, err)
				}
				_, err = w.Next(ctx)
				require.True(t, tt.want(err), "%v", err)
				denied.Store(false)
				_, err = w.Next(ctx)
				require.Error(t, err, "the watch must not continue after a gap")
			})
		})
	}
}
