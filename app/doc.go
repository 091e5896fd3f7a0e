// Package app declares an application as one list of parts, which builds its server, its agent and its tests.
//
//	var parts = app.Parts{
//		app.Agents(workers).WithOffer(offer),
//		app.Units(jobs).WithNeeds(needs).WithSets(jobSets).WithRun(run),
//		controller.Define(pipelines, advance).Owns(jobs),
//		app.Role("tenant").CanEdit(pipelines).CanReadLogs(jobs),
//	}
//
//	func main() { cli.Run(parts...) }
//
// A part brings its kinds with it, and the server applies their struct tags: see crd.Tagged. A kind that is only stored is a part too.
//
// # Where parts go
//
// Parts only fill in the Config structs, whose other fields hold all further settings:
//
//   - controlplane.Config.Parts and keelson.Config.Parts build the server. With such a Config, package cli also has the agent command, and
//     package agenttest runs the agents.
//   - gateway.NewServer serves the gateway of gateway.Define, as package cli does.
//   - agentcli.App.Parts builds a binary that is only an agent, and [Parts.FillAgent] an agent with its own main function.
//
// Each of these reports errors in the list before it starts anything.
//
// # Ownership
//
// Parts are values. Their methods return a changed copy, and running an application changes none of them, so parallel tests can share a
// list. Keep the kinds in variables of their own: a function that is attached to a part may then refer to any kind without an
// initialization cycle.
//
// This package links neither a control plane nor CEL.
package app
