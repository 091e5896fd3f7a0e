package main

import (
	"strconv"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
)

func agentConfig(m *Machine, host *container.Host) agent.Config {
	describe := func(s *Sandbox) container.Spec {
		port := s.Status.Port("http")
		spec := container.Spec{
			Command: []string{"sh", "-ec", s.Spec.Script},
			Env:     map[string]string{"PORT": strconv.Itoa(port)},
			Dir:     ".",
			Mounts:  []container.Mount{{Path: "files", Data: true}},
			Startup: container.Probe{Port: port},
		}
		if host.Endpoint != "" {
			spec.Image, spec.User, spec.Network = s.Spec.Image, "1000:1000", container.IsolatedNetwork
			spec.Limits = container.Limits{MilliCPU: 1000, MemoryBytes: 512 << 20, Processes: 500}
		}
		return spec
	}
	return agent.Config{
		DataDir: "sandboxes-agent",
		Kind:    machines.Kind(),
		Object:  m,
		Runners: []agent.AnyRunner{container.Runner(host, sandboxes, describe)},

		TenantLabel: tenantLabel, // for the metrics of containers
	}
}
