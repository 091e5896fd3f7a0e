//go:build nojobs

package main

import "context"

// measureJobs measures nothing in a build whose Keelson is older than units.
func (*plan) measureJobs(context.Context, *subject) error { return nil }
