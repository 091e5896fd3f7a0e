package wire_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/private"
)

func TestADelegatedWatchEndsAtItsExpiry(t *testing.T) {
	expiry, expire := context.WithCancelCause(t.Context())
	defer expire(nil)
	h := handler(t, &fake{})
	private.Of(h).Expiry = func(*http.Request, authn.User, schema.GroupResource, string) context.Context { return expiry }
	h.SetDelegates([]wire.Delegate{{
		GroupVersion: schema.GroupVersion{Group: "other.example.com", Version: "v1"},
		Serve: func(_ http.ResponseWriter, r *http.Request, _ authn.User) error {
			expire(apierrors.NewServiceUnavailable("no quorum"))
			<-r.Context().Done()
			return r.Context().Err()
		},
	}})
	w := ask(h, http.MethodGet, "/apis/other.example.com/v1/things?watch=true", "")
	require.Equal(t, http.StatusServiceUnavailable, w.Code)
	require.Contains(t, w.Body.String(), "no quorum")
}
