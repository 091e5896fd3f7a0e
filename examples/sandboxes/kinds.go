package main

import (
	"cmp"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
)

// SandboxSpec is the template of a pool. Tenants cannot change it.
type SandboxSpec struct {
	Image string `json:"image,omitempty"` // only on machines with containerd

	// Script serves HTTP at 127.0.0.1:$PORT. Its working directory has the directory "files", which lasts while the sandbox sleeps.
	Script string `json:"script" minLength:"1"`

	// IdleSeconds is how long a claimed sandbox runs without a connection. 0 means 300.
	IdleSeconds int32 `json:"idleSeconds,omitempty" minimum:"0"`
}

// MachineStatus is what a machine reports.
type MachineStatus struct {
	Slots int64 `json:"slots"`
}

type (
	Sandbox = kind.Object[SandboxSpec, agent.UnitStatus]
	Machine = kind.Object[struct{}, MachineStatus]
)

// tenantLabel names the owner of a claimed sandbox.
const tenantLabel = "sandboxes.example.com/tenant"

var (
	sandboxes = kind.Must(kind.Define[SandboxSpec, agent.UnitStatus]("sandboxes.example.com/v1", "Sandbox"))
	pools     = kind.Must(agent.DefineSet[SandboxSpec](sandboxes.Kind(), "Pool"))
	machines  = kind.Must(kind.Define[struct{}, MachineStatus]("sandboxes.example.com/v1", "Machine")).ClusterScoped()

	units = app.Units(sandboxes).WithNeeds(needs).WithSets(pools)
)

func needs(s *Sandbox) agent.Needs {
	n := agent.Needs{
		Resources: agent.Resources{"slots": 1},
		Ports:     []agent.Port{{Name: "http"}},
		Data:      agent.Data{Keep: true},
		Policy:    agent.Policy{Restart: agent.Always, GraceSeconds: 2},
	}
	if s.Labels[tenantLabel] != "" {
		n.Policy.OnLost = agent.Stay
		n.SleepAfter = time.Duration(cmp.Or(s.Spec.IdleSeconds, 300)) * time.Second
		n.Priority, n.Preempts = 1, true // it wakes on the machine that has its files, where warm sandboxes may have taken its slot
	}
	return n
}

func offer(m *Machine) agent.Offer {
	return agent.Offer{Resources: agent.Resources{"slots": m.Status.Slots}}
}
