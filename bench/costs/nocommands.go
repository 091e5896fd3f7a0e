//go:build nojobs || nocommands

package main

import "context"

// measureCommands measures nothing in a build whose Keelson is older than containers.
func (*plan) measureCommands(context.Context, *subject) error { return nil }
