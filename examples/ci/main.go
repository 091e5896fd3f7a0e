// Ci is a continuous integration system: servers queue jobs, and runners that can only dial out run them. See docs/containers.md.
package main

import (
	"context"
	"path/filepath"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/runtime/process"
)

func main() {
	process.Main() // must come first: this binary also supervises the processes of jobs
	host := &container.Host{}
	server := serverConfig(host)
	server.DataDir, server.Self = "ci-server", &controlplane.Self{}
	runner := agent.Config{DataDir: "ci-runner", DrainTimeout: time.Hour, Ephemeral: true} // on SIGTERM it finishes its jobs, and leaves
	var artifactsAt string
	started := func(ctx context.Context, _ *controlplane.ControlPlane) error {
		files := artifacts{server.Self, filepath.Join(server.DataDir, "artifacts")}
		return files.listen(ctx, artifactsAt)
	}
	commands := cli.New(cli.App{Name: "ci", Config: &server, Started: started, Agent: &runner, Kubeconfig: "kubeconfig", JSONLogs: true})
	commands.Server.Flags().StringVar(&artifactsAt, "artifacts", "", "serve the artifacts of jobs at this host:port, over plain HTTP")
	commands.Agent.Use, commands.Agent.Aliases = "runner", []string{"agent"}
	commands.Agent.Flags().StringVar(&host.Endpoint, "containerd", "", "run work in containers, with the containerd at this socket")
	cli.Main(commands.Root)
}
