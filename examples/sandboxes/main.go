// Sandboxes gives tenants sandboxes from warm pools on machines behind NAT. Each has a URL, sleeps while it is idle, and keeps its files.
// See docs/gateway.md.
//
// Without --containerd, sandboxes are plain processes, which can read each other's files. For real tenants, also see docs/containers.md.
package main

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/runtime/process"
)

var parts = app.Parts{
	app.Agents(machines).WithOffer(offer).WithFlags(flags),
	units.WithRunner(container.Runner(host, sandboxes, describe)),
}

func main() {
	process.Main() // must come first: this binary also supervises the processes of sandboxes
	server := controlplane.Config{Parts: parts, DataDir: "sandboxes-server"}
	machine := agent.Config{DataDir: "sandboxes-agent", TenantLabel: tenantLabel} // the label is for the metrics of containers

	var address, domain string
	serveTenants := func(ctx context.Context, cp *controlplane.ControlPlane) error {
		s := &service{client: cp.Client(), domain: domain}
		handler, err := s.handler(gateway.Config{Logger: server.Logger, Metrics: cp.Metrics()})
		if err != nil {
			return err
		}
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		web := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
		context.AfterFunc(ctx, func() { _ = web.Close() })
		go func() { _ = web.Serve(listener) }() // it retries temporary errors, and returns when it is closed
		return nil
	}

	commands := cli.New(cli.App{Name: "sandboxes", Config: &server, Started: serveTenants, Agent: &machine, Kubeconfig: "kubeconfig"})
	commands.Server.Flags().StringVar(&address, "gateway", "127.0.0.1:8080", "address at which to serve tenants")
	commands.Server.Flags().StringVar(&domain, "domain", "sandboxes.localhost:8080", "host at which tenants reach that address")
	commands.Agent.Flags().StringVar(&host.Endpoint, "containerd", "", "run sandboxes in containers, with the containerd at this socket")
	inviteCommand := &cobra.Command{Use: "invite TENANT", Short: "Print a new token for a tenant", Args: cobra.ExactArgs(1)}
	commands.Root.AddCommand(commands.WithClient(inviteCommand, invite))
	cli.Main(commands.Root)
}
