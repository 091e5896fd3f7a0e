package main

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

type (
	machine = kind.Object[machineSpec, machineStatus]
	job     = kind.Object[jobSpec, agent.UnitStatus]
)

type machineSpec struct{}

type machineStatus struct {
	CPUs int64 `json:"cpus"`
}

type jobSpec struct {
	Resident bool `json:"resident,omitempty"` // it keeps running, and an agent has capacity for one
	Replica  bool `json:"replica,omitempty"`  // it belongs to a set, and needs none of that capacity
	Serves   bool `json:"serves,omitempty"`   // it is resident, and has a port
	Busy     bool `json:"busy,omitempty"`
	Canceled bool `json:"canceled,omitempty"`
}

var (
	machines = kind.Must(kind.Define[machineSpec, machineStatus]("bench.keelson.dev/v1", "Machine")).ClusterScoped()
	jobs     = kind.Must(kind.Define[jobSpec, agent.UnitStatus]("bench.keelson.dev/v1", "Job"))
	jobSets  = kind.Must(agent.DefineSet[jobSpec](jobs.Kind(), "JobSet"))
)

func machineName(number int) string { return fmt.Sprintf("machine-%d", number) }

func newMachine(name string) *machine {
	m := machines.New()
	machines.Kind().Stamp(m)
	m.Name, m.Status.CPUs = name, 64
	return m
}

func pool(timeout time.Duration) controlplane.Agents {
	return controlplane.Agents{
		Kind: machines.Kind(), Timeout: timeout, Offer: agent.Offers(offer),
		Runs: []agent.AnyUnits{agent.Units[*job]{Kind: jobs, Needs: needs, Sets: jobSets.Kind()}},
	}
}

func offer(m *machine) agent.Offer {
	return agent.Offer{Resources: agent.Resources{"cpu": m.Status.CPUs, "slot": 1}}
}

func needs(j *job) agent.Needs {
	if j.Spec.Replica {
		return agent.Needs{Resources: agent.Resources{"cpu": 1}, Busy: j.Spec.Busy, Canceled: j.Spec.Canceled}
	}
	if j.Spec.Serves { // without a quorum, a Move unit would be served for only one timeout
		return agent.Needs{
			Resources: agent.Resources{"cpu": 1, "slot": 1}, Ports: []agent.Port{{Name: "http"}}, Policy: agent.Policy{OnLost: agent.Stay},
		}
	}
	if j.Spec.Resident {
		return agent.Needs{Resources: agent.Resources{"cpu": 1, "slot": 1}}
	}
	return agent.Needs{Resources: agent.Resources{"cpu": 1}}
}
