package main

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
	"github.com/keelson-dev/keelson/runtime/process"
)

func supervise() { process.Main() }

func containerRunners() []agent.AnyRunner {
	describe := func(s *api.Script) container.Spec {
		return container.Spec{Command: []string{"/bin/sh", "-c", s.Spec.Text}, Outlives: true}
	}
	return []agent.AnyRunner{container.Runner(&container.Host{}, api.Scripts, describe)}
}
