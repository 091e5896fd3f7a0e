package apiserver_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestMendingAnObjectMovesItsClaims(t *testing.T) {
	claiming := kind.Strategy{Claims: func(obj kind.Instance) []string { return []string{"images/" + obj.(*fleet).Spec.Image} }}
	s, c := start(t, func(cfg *apiserver.Config) {
		cfg.Kinds[slices.Index(cfg.Kinds, fleets.Kind())] = fleets.Kind().With(claiming)
	})
	ctx := t.Context()
	for _, name := range []string{"mended", "deleted"} {
		f := newFleet(name, 13)
		f.Spec.Image = name
		_, err := client.For(c, fleets).Create(ctx, f)
		require.NoError(t, err)
	}
	stored, served, moved := storedAsSquads(kind.Strategy{Claims: func(obj kind.Instance) []string {
		return []string{"images/" + obj.(*squad).Spec.Image}
	}})
	_, c = startOn(t, s.Store(), moved)
	creations := 0
	take := func(image string) error {
		creations++
		other := stored.New()
		other.Namespace, other.Name, other.Spec = "default", fmt.Sprint("other-", creations), squadSpec{Count: 1, Image: image}
		_, err := client.For(c, stored).Create(ctx, other)
		return err
	}
	require.Error(t, take("mended"))

	_, err := client.For(c, served).Patch(ctx, "default", "mended", types.MergePatchType, []byte(`{"spec":{"size":12,"image":"new"}}`))
	require.NoError(t, err)
	require.NoError(t, client.For(c, served).Delete(ctx, "default", "deleted"))
	require.Error(t, take("new"))
	require.NoError(t, take("mended"))
	require.NoError(t, take("deleted"))
}
