// Package datacopy is the client that exports and imports lasting data, through agentapi.ArchiveSubresource.
//
// It stores nothing. An export keeps its unit from starting only for as long as its stream is open, so a client that is killed leaves
// nothing to undo.
package datacopy
