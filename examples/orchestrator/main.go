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
// With --machines the cluster's nodes are other machines, which examples/node joins: the program prints the line to run there.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/runtime/process"
)

type options struct {
	dataDir    string
	listen     string
	kubeconfig string
	dns        string
	nodes      int
	keepPods   bool
	machines   bool
	verbose    bool
}

func main() {
	process.Main() // lets the nodes of this program supervise pods; never returns in a supervisor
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

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("orchestrator", flag.ContinueOnError)
	f.StringVar(&o.dataDir, "data-dir", "", "directory that keeps the cluster; without it everything is in memory")
	f.StringVar(&o.listen, "listen", "127.0.0.1:6443", "address of the HTTPS API; port 0 for a free one")
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "file to write the administrator's kubeconfig to; none is written without it")
	f.StringVar(&o.dns, "dns", "127.0.0.1:0", "address of the name server for Services; empty for none")
	f.IntVar(&o.nodes, "nodes", 1, "how many nodes run here")
	f.BoolVar(&o.keepPods, "keep-pods", false, "leave pods running when stopped, for the next start to adopt")
	f.BoolVar(&o.machines, "machines", false, "have other machines as nodes, and none here; wants --listen at an address that they reach")
	f.BoolVar(&o.verbose, "v", false, "log what the parts do")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	switch {
	case f.NArg() > 0:
		return o, fmt.Errorf("unknown argument %q", f.Arg(0))
	case o.nodes < 0 || o.nodes > 100:
		return o, fmt.Errorf("--nodes %d: want 0 to 100", o.nodes)
	case o.keepPods && o.dataDir == "":
		return o, errors.New("--keep-pods needs --data-dir: without it nothing could find the pods again")
	}
	if _, _, err := net.SplitHostPort(o.listen); err != nil {
		return o, fmt.Errorf("--listen %q: want host:port: %w", o.listen, err)
	}
	return o, nil
}

func run(ctx context.Context, o options) error {
	log, err := logger(o.verbose)
	if err != nil {
		return err
	}
	cfg := keelson.Config{
		DataDir: o.dataDir, Listen: o.listen, DNS: o.dns, StopPods: !o.keepPods, Logger: log,
		EmbeddedNetwork: true, Proxy: &keelson.ProxyConfig{},
	}
	if o.machines { // which the embedded network does not reach
		cfg.EmbeddedNetwork, cfg.Proxy, o.nodes = false, nil, 0
		cfg.NodeIPAM.Ranges = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	}
	for i := range o.nodes {
		cfg.Nodes = append(cfg.Nodes, keelson.NodeConfig{Name: "node-" + strconv.Itoa(i+1)})
	}
	cluster, err := keelson.New(cfg)
	if err != nil {
		return err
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
		if err := invite(ctx, cluster); err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "orchestrator: no new machine can join until this is fixed and the program is restarted:", err)
		}
	}
	if o.kubeconfig == "" {
		return nil
	}
	return keepKubeconfig(ctx, cluster, o.kubeconfig)
}

// keepKubeconfig writes the kubeconfig, and again when its certificate is renewed or the clock is corrected.
func keepKubeconfig(ctx context.Context, cluster *keelson.Cluster, path string) error {
	var written []byte // the certificate in the file
	for first := true; ; first = false {
		kubeconfig, err := cluster.Kubeconfig(ctx)
		if errors.Is(err, keelson.ErrStopped) || ctx.Err() != nil {
			return nil
		}
		if err == nil && !bytes.Equal(kubeconfig.CertData, written) {
			if err = kubeconfig.Write(path); err == nil {
				written = kubeconfig.CertData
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
		case <-time.After(10 * time.Second):
		}
	}
}

// invite prints the line that makes another machine a node.
func invite(ctx context.Context, cluster *keelson.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // a webhook may not respond
	defer cancel()
	servers, err := cluster.Servers(ctx)
	if err != nil {
		return err
	}
	hash, err := cluster.CAHash(ctx)
	if err != nil {
		return err
	}
	token, err := cluster.JoinToken(ctx, 24*time.Hour)
	if err != nil {
		return err
	}
	if u, err := url.Parse(servers[0]); err == nil && net.ParseIP(u.Hostname()).IsLoopback() {
		fmt.Println("only this machine reaches --listen: give it an address that the others reach, such as 0.0.0.0:6443")
	}
	fmt.Printf("on other machines, within a day:\n  go run ./examples/node --join %s --ca-hash %s --token %s\n", strings.Join(servers, ","), hash, token)
	return nil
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
