//go:build nogateway

package main

import "context"

// These measure nothing in a build whose Keelson is older than claims and the gateway.

func (*plan) measureClaims(context.Context, *subject) error    { return nil }
func (*plan) measureSpreading(context.Context, *subject) error { return nil }
func (*plan) measureWakeUps(context.Context, *subject) error   { return nil }
func (*plan) measureSets(context.Context, *subject) error      { return nil }
func (*plan) measureTunnel(context.Context, *subject) error    { return nil }
