// Sandboxes gives tenants sandboxes from warm pools on machines behind NAT. Each has a URL, sleeps while it is idle, and keeps its files.
// See README.md.
//
// Without --containerd, sandboxes are plain processes, which can read each other's files. For real tenants, also see docs/containers.md.
package main

import (
	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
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
	gateway.Define(sandboxes, route).ReadsSubset(kind.Secret, app.Subset{Namespace: namespace}).
		Handle("PUT /pools/{pool}/claims/{id}", claim).Handle("DELETE /sandboxes/{name}", remove),
	app.Role("sandbox-api").ForGroups("keelson:gateways").
		CanAccess(pools, "keelson-claim", "create").CanAccess(sandboxes, "", "delete"),
}

func main() {
	process.Main() // must come first: this binary also supervises the processes of sandboxes
	server := controlplane.Config{Parts: parts, DataDir: "sandboxes-server"}
	machine := agent.Config{DataDir: "sandboxes-agent", TenantLabel: tenantLabel} // the label is for the metrics of containers
	web := gateway.ServerConfig{Domain: "sandboxes.localhost:8080"}
	commands := cli.New(cli.App{
		Name: "sandboxes", Config: &server, Agent: &machine, Gateway: &web, GatewayInServer: true, Kubeconfig: "kubeconfig",
	})
	commands.Agent.Flags().StringVar(&host.Endpoint, "containerd", "", "run sandboxes in containers, with the containerd at this socket")
	inviteCommand := &cobra.Command{Use: "invite TENANT", Short: "Print a new token for a tenant", Args: cobra.ExactArgs(1)}
	commands.Root.AddCommand(commands.WithClient(inviteCommand, invite))
	cli.Main(commands.Root)
}
