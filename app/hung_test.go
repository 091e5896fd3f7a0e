package app_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestAControlPlaneStopsWithoutAHungReconcile(t *testing.T) {
	for takes, want := range map[time.Duration]string{
		40 * time.Second: "",
		time.Hour:        "stopped without the controller sites, whose reconcile of default/shop hangs",
	} {
		synctest.Test(t, func(t *testing.T) {
			ignoreContext := func(context.Context, client.Client, *site) (controller.Result, error) {
				time.Sleep(takes)
				return controller.Result{}, nil
			}
			cp, err := controlplane.New(controlplane.Config{Parts: app.Parts{controller.Define(sites, ignoreContext)}})
			require.NoError(t, err)
			ctx, stop := context.WithCancel(t.Context())
			result := make(chan error, 1)
			go func() { result <- cp.Run(ctx) }()
			setScript(t, cp.Client(), "a")
			time.Sleep(time.Second)
			stop()

			time.Sleep(time.Minute)
			require.Len(t, result, 1)
			if err := <-result; want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, want)
			}
			time.Sleep(takes) // for what was left behind
		})
	}
}
