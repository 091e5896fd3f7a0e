// Apps runs HTTP servers that scale with their requests, from zero, and can have a canary. See README.md.
package main

import (
	"context"
	"net"
	"strconv"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/runtime/process"
)

var parts = app.Parts{
	app.Agents(machines),
	app.Units(instances).WithNeeds(needs).WithSets(tracks).WithRunner(container.Runner(&container.Host{}, instances, describe)),
	controller.Define(apps, deploy).Owns(tracks).WithReadyCondition(),
	app.Role("gateway").CanRead(apps).CanDial(instances).ForUsers("gateway"),
	app.Role("tenant").CanEdit(apps).CanReadLogs(instances),
}

func describe(i *Instance) container.Spec {
	port := i.Status.Port("http")
	return container.Spec{
		Command: []string{"sh", "-ec", i.Spec.Script},
		Env:     map[string]string{"PORT": strconv.Itoa(port)},
		Dir:     ".",
		Startup: container.Probe{Port: port},
	}
}

func main() {
	process.Main() // must come first: this binary also supervises the processes of instances
	server := controlplane.Config{Parts: parts, DataDir: "apps-server"}
	commands := cli.New(cli.App{Name: "apps", Config: &server, Agent: &agent.Config{DataDir: "apps-agent"}, Kubeconfig: "kubeconfig"})

	command := &cobra.Command{Use: "gateway", Short: "Serve the apps"}
	address := command.Flags().String("listen", "127.0.0.1:8080", "address at which to serve")
	metrics := command.Flags().String("metrics-listen", "", "address at which to serve metrics")
	commands.Root.AddCommand(commands.WithClient(command, func(ctx context.Context, c client.Client, _ string, _ []string) error {
		if err := serveMetrics(*metrics); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", *address)
		if err != nil {
			return err
		}
		return serve(ctx, c, listener, zap.Must(zap.NewProduction()))
	}))
	cli.Main(commands.Root)
}
