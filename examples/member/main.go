// Member runs one member of a highly available control plane. All members get the same -servers and secret, and start in any order:
//
//	go run ./examples/member -new-secret > secret
//	go run ./examples/member -secret-file secret -servers https://10.0.0.1:6443,https://10.0.0.2:6443,https://10.0.0.3:6443
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/controlplane"
)

func main() {
	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	cfg := keelson.Config{Logger: zap.Must(zap.NewProduction())}
	flags := flag.NewFlagSet("member", flag.ExitOnError)
	flags.StringVar(&cfg.DataDir, "dir", "data", "data directory")
	flags.StringVar(&cfg.Listen, "listen", "0.0.0.0:6443", "address of the Kubernetes API")
	servers := flags.String("servers", "", "URLs of all members, separated by commas")
	secretFile := flags.String("secret-file", "secret", "file with the cluster's secret")
	newSecret := flags.Bool("new-secret", false, "print a new secret, and exit")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *newSecret {
		_, err := fmt.Fprintln(out, controlplane.NewSecret())
		return err
	}

	secret, err := os.ReadFile(*secretFile)
	if err != nil {
		return err
	}
	cfg.Join = controlplane.JoinConfig{Servers: strings.Split(*servers, ","), Secret: string(secret)}
	cluster, err := keelson.New(cfg)
	if err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return cluster.Run(ctx) })
	g.Go(func() error {
		admin, err := cluster.Kubeconfig(ctx) // waits for the other members
		if err != nil {
			return err
		}
		return admin.Write(filepath.Join(cfg.DataDir, "kubeconfig"))
	})
	return g.Wait()
}
