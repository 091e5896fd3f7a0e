package main

import (
	"flag"
	"strconv"

	"github.com/keelson-dev/keelson/container"
)

// host runs the sandboxes of this machine.
var host = &container.Host{}

func flags(f *flag.FlagSet, m *Machine) {
	f.Int64Var(&m.Status.Slots, "slots", 8, "how many sandboxes may be awake")
}

func describe(s *Sandbox) container.Spec {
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
