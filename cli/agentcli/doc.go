// Package agentcli is the command line of a binary that is only an agent. Unlike package cli, it links no control plane.
//
//	func main() {
//		agentcli.Run(app.Agents(workers), app.Units(jobs).WithRun(run))
//	}
//
// The binary has the commands agent and version. They are those of package cli, so the same flags, environment, config file and
// systemd unit work with either binary. docs/command-line.md describes them.
package agentcli
