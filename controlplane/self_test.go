package controlplane_test

import (
	"context"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestSelfWaitsForItsControlPlaneAndFollowsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var self controlplane.Self
		namespaces := client.For(self.Client(), kind.Namespace)
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := namespaces.List(brief)
		require.ErrorContains(t, err, "no control plane has been created with this Config.Self")

		var reads atomic.Int32
		plugin := admission.Plugin{Name: "reader", Validate: func(ctx context.Context, _ *admission.Request) error {
			reads.Add(1)
			_, err := namespaces.List(ctx)
			return err
		}}
		early := make(chan error, 1)
		go func() {
			_, err := namespaces.Get(t.Context(), "", "default")
			early <- err
		}()
		synctest.Wait()
		for round := range 2 {
			cp, err := controlplane.New(controlplane.Config{
				Self: &self, Admission: []admission.Plugin{plugin},
				Listener: memnet.Listen("192.0.2.1:6443"), Tokens: map[string]authn.User{"secret": {Name: "alice"}},
			})
			require.NoError(t, err)
			running, stop := context.WithCancel(t.Context())
			stopped := make(chan error, 1)
			go func() { stopped <- cp.Run(running) }()
			if round == 0 {
				require.NoError(t, <-early)
			}
			_, err = namespaces.Get(t.Context(), "", "default")
			require.NoError(t, err)
			require.Positive(t, reads.Swap(0), "the plugin reads before the control plane is ready")

			r := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
			r.Header.Set("Authorization", "Bearer secret")
			user, ok, err := self.Authenticate(r)
			require.True(t, ok, err)
			require.Equal(t, "alice", user.Name)
			r.Header.Set("Authorization", "Bearer wrong")
			_, ok, _ = self.Authenticate(r)
			require.False(t, ok)

			stop()
			require.NoError(t, <-stopped)
			_, err = namespaces.List(t.Context())
			require.ErrorIs(t, err, controlplane.ErrStopped)
		}
	})
}
