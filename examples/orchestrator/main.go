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
// how.
//
// "orchestrator help" lists the commands that operate the cluster, such as status and backup. See docs/command-line.md.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/clustercli"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main() // lets the nodes of this program supervise pods; never returns in a supervisor
	o := &options{cfg: keelson.Config{DataDir: "orchestrator-data"}}
	commands := clustercli.New(clustercli.App{Name: "orchestrator", Config: &o.cfg, Started: o.announce, Node: &keelson.JoinConfig{}})
	o.define(commands.Server.Flags())
	commands.Server.PreRunE = func(cmd *cobra.Command, _ []string) error { return o.complete(cmd.Flags()) }
	serve := commands.Server.RunE
	commands.Server.RunE = func(cmd *cobra.Command, args []string) error {
		return o.run(cmd.Context(), func() error { return serve(cmd, args) })
	}
	if len(os.Args) == 1 || (strings.HasPrefix(os.Args[1], "-") && os.Args[1] != "--version") {
		os.Args = slices.Insert(os.Args, 1, "server")
	}
	cli.Main(commands.Root)
}

// run calls serve, with this machine's container runtime if there is one.
func (o *options) run(ctx context.Context, serve func() error) error {
	if o.recover {
		return recoverDataDir(ctx, o.cfg.DataDir)
	}
	if o.runtime != "" {
		containers, err := o.addContainerNode(ctx)
		if err != nil {
			return err
		}
		defer containers.Close(context.WithoutCancel(ctx))
	}
	if err := serve(); err != nil {
		return err
	}
	fmt.Println("stopped")
	return nil
}

// announce prints where the DNS server is, and how machines join.
func (o *options) announce(ctx context.Context, cluster *keelson.Cluster) error {
	if o.cfg.DNS != "" {
		if addr, err := cluster.DNSAddr(ctx); err == nil { // the cluster logs a failure
			fmt.Printf("names are served at %s\n", addr)
		}
	}
	if o.machines {
		hash := invite(ctx, cluster, o.cfg.DataDir)
		go keepInviting(ctx, cluster, o.cfg.DataDir, hash)
	}
	return nil
}

// recoverDataDir does not start the cluster: a --recover that was left in a service's flags would drop all other members at each restart.
func recoverDataDir(ctx context.Context, dir string) error {
	info, err := keelson.Recover(ctx, dir, nil)
	if err != nil {
		return err
	}
	fmt.Printf("recovered %d keys, up to revision %d; now start without --recover, and add the other control planes\n", info.Keys, info.Revision)
	return nil
}
