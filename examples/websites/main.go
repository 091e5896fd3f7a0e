// Websites is a small orchestrator: a control plane, one node, a custom kind and its controller.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main() // must come first: this binary is also the supervisor of each pod
	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, "127.0.0.1:6443"); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, listen string) error {
	logger, err := zap.NewProduction()
	if err != nil {
		return err
	}
	cluster, err := keelson.New(keelson.Config{
		Parts:    app.Parts{websiteController},
		Nodes:    []keelson.NodeConfig{{Name: "node-1"}}, // runs pods as local processes
		DataDir:  "data",
		Listen:   listen,
		StopPods: true,
		Logger:   logger,
	})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return cluster.Run(ctx) })
	g.Go(func() error {
		admin, err := cluster.Kubeconfig(ctx) // waits until the cluster is ready
		if err != nil {
			return err
		}
		return admin.Write("kubeconfig")
	})
	return g.Wait()
}
