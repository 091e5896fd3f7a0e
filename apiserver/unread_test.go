package apiserver_test

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

const badFleet = "/registry/games.example.com/fleets/default/bad"

// TestUnreadable corrupts an object under a running server, and has another server load it in that state.
func TestUnreadable(t *testing.T) {
	s, c := start(t)
	ctx := t.Context()
	for _, name := range []string{"bad", "good"} {
		_, err := client.For(c, fleets).Create(ctx, newFleet(name, 1))
		require.NoError(t, err)
	}
	events, err := client.For(c, fleets).Watch(ctx, client.InNamespace("default"))
	require.NoError(t, err)
	defer func() { require.NoError(t, events.Close()) }()
	put(t, s, badFleet, []byte("{"))
	for _, want := range []client.EventType{client.Added, client.Added, client.Deleted} {
		e, err := events.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, want, e.Type)
	}
	_, later := startOn(t, s.Store())
	for name, c := range map[string]client.Client{"damaged": c, "found damaged": later} {
		t.Run(name, func(t *testing.T) { checkUnreadable(t, c) })
	}

	typed := client.For(later, fleets)
	require.NoError(t, typed.Delete(ctx, "default", "bad", client.IgnoreReadError(), client.DryRun()))
	require.NoError(t, typed.Delete(ctx, "default", "bad", client.IgnoreReadError()))
	require.True(t, apierrors.IsNotFound(typed.Delete(ctx, "default", "bad", client.IgnoreReadError())))
	_, err = typed.Create(ctx, newFleet("bad", 2))
	require.NoError(t, err)
	page, err := client.For(c, fleets).List(ctx)
	require.NoError(t, err)
	require.Len(t, page.Items, 2)
}

func checkUnreadable(t *testing.T, c client.Client) {
	ctx, typed := t.Context(), client.For(c, fleets)
	_, err := typed.Get(ctx, "default", "bad")
	require.True(t, apierrors.IsInternalError(err), "%v", err)
	require.ErrorContains(t, err, badFleet)
	require.ErrorContains(t, err, "unexpected end of JSON input")
	_, err = typed.Update(ctx, newFleet("bad", 2))
	require.True(t, apierrors.IsInternalError(err), "%v", err)
	err = typed.Delete(ctx, "default", "bad")
	require.True(t, apierrors.IsInternalError(err), "%v", err)
	require.ErrorContains(t, err, "ignoreStoreReadErrorWithClusterBreakingPotential")
	for _, opts := range [][]client.Option{nil, {client.DryRun()}} {
		_, err = typed.Create(ctx, newFleet("bad", 2), opts...)
		require.True(t, apierrors.IsAlreadyExists(err), "%v", err)
	}
	_, err = typed.List(ctx)
	require.True(t, apierrors.IsStoreReadError(err), "%v", err)
	require.ErrorContains(t, err, badFleet)
	_, err = typed.List(ctx, client.InNamespace("default"), client.Limit(1))
	require.True(t, apierrors.IsStoreReadError(err), "%v", err)
	err = typed.DeleteAll(ctx, client.InNamespace("default"))
	require.True(t, apierrors.IsStoreReadError(err), "%v", err)
	require.True(t, apierrors.IsInvalid(typed.DeleteAll(ctx, client.InNamespace("default"), client.IgnoreReadError())))

	_, err = typed.Get(ctx, "default", "good")
	require.NoError(t, err)
	require.True(t, apierrors.IsConflict(typed.Delete(ctx, "default", "good", client.IgnoreReadError())))
	for _, elsewhere := range []client.Option{client.InNamespace("other"), client.Fields(fields.OneTermEqualSelector("metadata.name", "good"))} {
		_, err = typed.List(ctx, elsewhere)
		require.NoError(t, err)
	}
	view, err := client.Open(ctx, c, &client.Request{Verb: client.List, Kind: fleets.Kind()})
	require.NoError(t, err, "controllers go on without the object")
	require.Len(t, view.Items, 1)
	require.NoError(t, view.Watcher.Close())
}

func TestMisplaced(t *testing.T) {
	s, c := start(t)
	f, err := client.For(c, fleets).Create(t.Context(), newFleet("good", 1))
	require.NoError(t, err)
	other := fleets.Copy(f)
	other.Name = "imported"
	data, err := json.Marshal(other)
	require.NoError(t, err)
	put(t, s, "/registry/games.example.com/fleets/default/imported", data)
	page, err := client.For(c, fleets).List(t.Context())
	require.NoError(t, err)
	require.Equal(t, "imported", page.Items[1].Name)
	require.Equal(t, client.FormatRevision(page.Revision), page.Items[1].ResourceVersion)
	put(t, s, badFleet, data)
	_, err = client.For(c, fleets).Get(t.Context(), "default", "bad")
	require.ErrorContains(t, err, "do not fit its key")
}

// TestUnreadableBuiltin checks that deleting a corrupt Service, by a user who may do so, releases its claims.
func TestUnreadableBuiltin(t *testing.T) {
	may := false
	s, c := start(t, func(cfg *apiserver.Config) {
		cfg.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: may || a.Verb != "unsafe-delete-ignore-read-errors"}, nil
		})
	})
	ctx, typed := t.Context(), client.For(c, kind.Service)
	service := func(name string) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.ServiceSpec{ClusterIP: "10.0.0.1"}}
	}
	_, err := typed.Create(ctx, service("a"))
	require.NoError(t, err)
	put(t, s, "/registry/services/specs/default/a", []byte("k8s\x00\xff"))
	_, err = typed.Get(ctx, "default", "a")
	require.True(t, apierrors.IsInternalError(err), "%v", err)
	require.True(t, apierrors.IsForbidden(typed.Delete(ctx, "default", "a", client.IgnoreReadError())))
	may = true
	require.NoError(t, typed.Delete(ctx, "default", "a", client.IgnoreReadError()))
	_, err = typed.Create(ctx, service("b"))
	require.NoError(t, err, "the address is free")
	kvs, err := s.Store().Range(ctx, store.RangeRequest{Key: []byte("/keelson/claims/ip/10.0.0.1")})
	require.NoError(t, err)
	require.Equal(t, "/registry/services/specs/default/b", string(kvs.KVs[0].Value))
}
