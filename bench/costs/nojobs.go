//go:build nojobs

package main

import "context"

// measureJobs measures nothing in a build for -jobs 0, whose Keelson may be older than units.
func (*plan) measureJobs(context.Context, *subject) error { return nil }
