// Orchestrator is a complete small cluster in one program, until it is interrupted: control plane, nodes that run pods as
// processes of this machine, Service proxy and DNS.
//
//	go run ./examples/orchestrator --data-dir ./cluster --listen 127.0.0.1:6443 --kubeconfig ./kubeconfig --nodes 2
//	kubectl --kubeconfig ./kubeconfig get nodes
//
// Everything survives a restart on the same --data-dir. SIGTERM and Ctrl-C stop it, and its pods within their grace
// periods unless --keep-pods is given; kill -9 leaves the pods running. The next start adopts pods that run.
//
// Containers need a command (or an image that a resolver knows; this program has none): their image is ignored.
//
// With --dashboard 127.0.0.1:8080 it serves a web UI, and prints how to log in. See docs/dashboard.md.
//
// With --runtime SOCKET, as root, it runs real containers instead, with a pod network, Services and DNS. keelson.service is a
// systemd unit for that.
//
// With --machines, other machines can join: as nodes with examples/node, and as control planes with this program's --join. It prints
// how. See docs/high-availability.md, and docs/backup.md for --backup-dir and --restore.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strconv"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main() // lets the nodes of this program supervise pods; never returns in a supervisor
	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
	o, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "orchestrator:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "orchestrator:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	if o.recover {
		return recoverDataDir(ctx, o.dataDir)
	}
	log, err := logger(o.verbose)
	if err != nil {
		return err
	}
	cfg := keelson.Config{
		DataDir: o.dataDir, Listen: o.listen, DNS: o.dns, StopPods: !o.keepPods, Logger: log,
		EmbeddedNetwork: true, Proxy: &keelson.ProxyConfig{}, NetworkPolicy: o.networkPolicy, Join: o.join, Backups: o.backups,
	}
	if o.machines || o.runtime != "" { // which the embedded network does not reach
		cfg.EmbeddedNetwork, cfg.Proxy, o.nodes = false, nil, 0
		cfg.NodeIPAM.Ranges = o.podCIDRs
	}
	if len(o.serviceCIDRs) > 0 {
		cfg.ServiceRange = o.serviceCIDRs[0]
	}
	if len(o.serviceCIDRs) > 1 {
		cfg.SecondaryServiceRange = o.serviceCIDRs[1]
	}
	for i := range o.nodes {
		cfg.Nodes = append(cfg.Nodes, keelson.NodeConfig{Name: "node-" + strconv.Itoa(i+1)})
	}
	if o.runtime != "" {
		containers, err := addContainerNode(ctx, &cfg, o)
		if err != nil {
			return err
		}
		defer containers.Close(context.WithoutCancel(ctx))
	}
	var dashboardToken string
	if o.dashboard != "" {
		dashboardToken = addDashboardUser(&cfg)
	}
	cluster, err := keelson.New(cfg)
	if err != nil {
		return err
	}
	if o.restore != "" {
		if err := restore(ctx, o); err != nil {
			return fmt.Errorf("--restore: %w", err)
		}
	}
	if o.dashboard != "" {
		stop, err := serveDashboard(cluster, o.dashboard, dashboardToken)
		if err != nil {
			return fmt.Errorf("--dashboard: %w", err)
		}
		defer stop()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		ended <- cluster.Run(ctx)
		cancel()
	}()
	if err := announce(ctx, cluster, o); err != nil {
		cancel()
		return errors.Join(<-ended, err)
	}
	err = <-ended
	if err == nil {
		fmt.Println("stopped")
	}
	return err
}

// announce prints where everything is once the cluster is ready, and keeps the kubeconfig current until the cluster stops.
// Only a kubeconfig that cannot be written for the first time is an error: the API must stay up so that it can be used
// to fix the rest.
func announce(ctx context.Context, cluster *keelson.Cluster, o options) error {
	if cluster.Ready(ctx) != nil {
		return nil // Run reports why
	}
	fmt.Printf("the API is at %s\n", cluster.URL())
	if o.dns != "" {
		if addr, err := cluster.DNSAddr(ctx); err == nil { // the cluster logs a failure
			fmt.Printf("names are served at %s\n", addr)
		}
	}
	if o.machines {
		hash := invite(ctx, cluster, o.dataDir)
		go keepInviting(ctx, cluster, o.dataDir, hash)
	}
	if o.kubeconfig == "" {
		return nil
	}
	return keepKubeconfig(ctx, cluster, o.kubeconfig)
}

// keepKubeconfig writes the kubeconfig, and again when its certificate is renewed or revoked, or the CA is rotated.
func keepKubeconfig(ctx context.Context, cluster *keelson.Cluster, path string) error {
	var written []byte // the certificates in the file
	for first := true; ; first = false {
		kubeconfig, err := cluster.Kubeconfig(ctx)
		if errors.Is(err, keelson.ErrStopped) || ctx.Err() != nil {
			return nil
		}
		if now := slices.Concat(kubeconfig.CAData, kubeconfig.CertData); err == nil && !bytes.Equal(now, written) {
			if err = kubeconfig.Write(path); err == nil {
				written = now
			}
		}
		switch {
		case err == nil && first:
			fmt.Printf("kubectl --kubeconfig %s get nodes\n", path)
		case err != nil && first && !errors.Is(err, syscall.ENOSPC):
			return fmt.Errorf("--kubeconfig: %w", err)
		case err != nil:
			fmt.Fprintln(os.Stderr, "orchestrator: --kubeconfig:", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Second):
		}
	}
}

func logger(verbose bool) (*zap.Logger, error) {
	cfg := zap.NewProductionConfig()
	cfg.Encoding = "console"
	cfg.EncoderConfig.EncodeTime = zapcore.ISO8601TimeEncoder
	cfg.DisableStacktrace = true
	cfg.Level = zap.NewAtomicLevelAt(zap.WarnLevel)
	if verbose {
		cfg.Level = zap.NewAtomicLevelAt(zap.DebugLevel)
	}
	return cfg.Build()
}
