// Ci is a continuous integration system: servers queue jobs, and runners that can only dial out run them. See docs/agents.md.
package main

import "github.com/keelson-dev/keelson/cli"

func main() {
	r := runners.New()
	server, runner := serverConfig(), runnerConfig(r, runScript)
	server.DataDir, runner.DataDir = "ci-server", "ci-runner"
	commands := cli.New(cli.App{Name: "ci", Config: &server, Started: inviteServers, Agent: &runner, Kubeconfig: "kubeconfig", JSONLogs: true})
	commands.Server.Flags().DurationVar(&server.Agents[0].Timeout, "timeout", 0, "how long a runner may be silent (default 40s)")
	commands.Agent.Use, commands.Agent.Aliases = "runner", []string{"agent"}
	commands.Agent.Flags().Int64Var(&r.Status.CPUs, "cpus", 2, "CPUs to offer")
	commands.Agent.Flags().Int64Var(&r.Status.GPUs, "gpus", 0, "GPUs to offer")
	cli.Main(commands.Root)
}
