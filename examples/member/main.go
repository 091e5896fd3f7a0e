// Member runs one member of a highly available control plane.
package main

import (
	"context"
	"errors"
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
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson"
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
	flags.StringVar(&cfg.Join.CAHash, "ca-hash", "", "hash of the cluster's CA")
	flags.Func("token-file", "file with a member token", func(path string) error {
		token, err := os.ReadFile(path)
		cfg.Join.Token = strings.TrimSpace(string(token))
		return err
	})
	servers := flags.String("join", "", "URL of a control plane")
	if err := flags.Parse(args); err != nil {
		return err
	}
	cfg.Join.Servers = strings.Fields(*servers)
	cluster, err := keelson.New(cfg)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return cluster.Run(ctx) })
	g.Go(func() error {
		admin, adminErr := cluster.Kubeconfig(ctx) // waits for quorum
		urls, urlsErr := cluster.Servers(ctx)
		hash, hashErr := cluster.CAHash(ctx)
		token, tokenErr := cluster.MemberToken(ctx, time.Hour)
		if err := errors.Join(adminErr, urlsErr, hashErr, tokenErr); err != nil {
			return err
		}
		tokenFile := filepath.Join(cfg.DataDir, "token") // not printed, since it gives access to everything
		if err := os.WriteFile(tokenFile, []byte(token), 0o600); err != nil {
			return err
		}
		_, err := fmt.Fprintf(out, "-join %s -ca-hash %s -token-file %s\n", urls[0], hash, tokenFile)
		return errors.Join(err, admin.Write(filepath.Join(cfg.DataDir, "kubeconfig")))
	})
	return g.Wait()
}
