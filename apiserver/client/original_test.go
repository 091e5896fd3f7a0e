package client_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// caching responds to gets with an object of its own, if it has one.
type caching struct {
	client.Client
	cached kind.Instance
}

func (c *caching) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb == client.Get && c.cached != nil {
		return &client.Response{Object: c.cached}, nil
	}
	return c.Client.Do(ctx, req)
}

func TestMutateKeepsUnknownFieldsBehindACache(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		cache := &caching{Client: c, cached: controllertest.Get(cp, gadgets, "default", "a")}
		_, err := client.For(cache, gadgets).Mutate(t.Context(), "default", "a", func(g *gadget) error { return addLabel(g, "a") })
		require.NoError(t, err)
		require.Equal(t, storedSpec, storedPart(t, cp, "spec"))
	})
}

func TestARetryBehindACacheDoesNotRestoreUnknownFields(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		cache := &caching{Client: c}
		_, err := client.For(cache, gadgets).Mutate(t.Context(), "default", "a", func(g *gadget) error {
			if cache.cached == nil {
				patchGadget(t, cp, "", `{"spec":{"newer":2}}`)
				cache.cached = controllertest.Get(cp, gadgets, "default", "a")
			}
			return addLabel(g, "a")
		})
		require.NoError(t, err)
		require.Equal(t, strings.Replace(storedSpec, "9007199254740993", "2", 1), storedPart(t, cp, "spec"))
	})
}

// A status can exist before its controller first writes it, because of a default or another writer.
func TestAChangedStatusHasItsZeroValues(t *testing.T) {
	type status struct {
		Seen  int  `json:"seen"`
		Ready bool `json:"ready"`
	}
	reporting := kind.Must(kind.Define[gadgetSpec, status]("example.com/v1", "Gadget"))
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		_, err := client.For(c, reporting).MutateStatus(t.Context(), "default", "a", func(g *kind.Object[gadgetSpec, status]) error {
			g.Status = status{Seen: 1, Ready: false}
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, strings.TrimSuffix(storedStatus, "}")+`,"ready":false,"seen":1}`, storedPart(t, cp, "status"))
	})
}

func TestMutateWritesAZeroValueThatHasBecomeRequired(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		crd, _, _ := strings.Cut(gadgetManifest, "---")
		const properties = "\n            properties:"
		cp.Apply(strings.Replace(crd, properties, "\n            required: [absent]"+properties, 1))
		resize := []byte(`{"spec":{"size":3}}`)
		require.Eventually(t, func() bool {
			_, err := client.For(c, gadgets).Patch(t.Context(), "default", "a", types.MergePatchType, resize, client.DryRun())
			return apierrors.IsInvalid(err)
		}, time.Minute, 10*time.Millisecond)
		_, err := client.For(c, gadgets).Mutate(t.Context(), "default", "a", func(g *gadget) error {
			g.Spec.Size = 2
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, `{"absent":0,`+strings.Replace(storedSpec[1:], `"size":1`, `"size":2`, 1), storedPart(t, cp, "spec"))
	})
}
