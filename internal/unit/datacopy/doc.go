// Package datacopy is the client that exports, imports, moves and recovers lasting data, through agentapi.ArchiveSubresource.
//
// An export keeps its unit from starting only for as long as its stream is open, so a client that is killed leaves no unit stopped. It
// stores only the request for a restart: see restart.Budgeted.
//
// A move is driven by the member that the caller has reached, so that the files do not pass through the caller: see Pool.ServeMove and
// agentapi.DataMove.
package datacopy

// Tested in agent.
