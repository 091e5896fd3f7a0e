package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// This gateway joins with a token, and reads units with its own certificate. The control plane would usually be in another process.
func ExampleJoin() {
	machines := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	apps := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "App"))
	route := func(r *http.Request, c client.Client) (gateway.Target, error) {
		unit, err := client.For(c, apps).Get(r.Context(), "default", gateway.Subdomain(r), client.Cached())
		return gateway.Target{Unit: unit, Port: "http"}, err
	}
	parts := keelsonapp.Parts{keelsonapp.Agents(machines), keelsonapp.Units(apps), gateway.Define(apps, route)}
	cp, err := controlplane.New(controlplane.Config{Listen: "127.0.0.1:0", Parts: parts})
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { _ = cp.Run(ctx) }) // Ready fails if it does

	readyErr := cp.Ready(ctx)
	hash, hashErr := cp.CAHash(ctx)
	token, tokenErr := cp.GatewayToken(ctx, time.Hour)
	dir, dirErr := os.MkdirTemp("", "gateway")
	defer os.RemoveAll(dir)
	id, err := gateway.Join(ctx, gateway.JoinConfig{Name: "edge", DataDir: dir, Servers: []string{cp.URL()}, CAHash: hash, Token: token})
	if err := errors.Join(readyErr, hashErr, tokenErr, dirErr, err); err != nil {
		fmt.Println(err)
		return
	}
	defer id.Close()

	// Run renews the certificate. Cancel it after the last request of the server, which gets id.Client() in NewServer.
	identityCtx, stopIdentity := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() { stopped <- id.Run(identityCtx) }()
	_, err = client.For(id.Client(), apps).Get(ctx, "default", "web")
	fmt.Println(err)
	stopIdentity()
	fmt.Println(<-stopped)
	// Output:
	// apps.example.com "web" not found
	// <nil>
}
