// Package cli gives an orchestrator its command line: one binary that runs the control plane and its agents, and operates them.
//
//	func main() {
//		cli.Run(app.Agents(workers), app.Units(jobs).WithRun(run))
//	}
//
// Package app describes these parts. [New] also takes settings, and returns the commands.
//
// The binary has apply, get, delete and wait, so its users need no kubectl. docs/command-line.md describes all commands.
//
// The commands are those of github.com/spf13/cobra. Add flags, aliases and commands of your own to them, or mount them in another tree
// and call [Finalize]. [Commands.WithClient] connects a command of your own to the cluster.
//
// This package links no kubelet. Package clustercli is its counterpart for a keelson.Config, and adds the node command.
// Package agentcli is for a binary that is only an agent, and links no control plane.
package cli
