// Package adminapi has the paths and bodies of the routes below /keelson/v1/ with which the command line operates a cluster.
// docs/command-line.md lists who may use them.
package adminapi

// Tested in cli.
