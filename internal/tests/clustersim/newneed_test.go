package clustersim_test

import (
	"context"
	"slices"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// hidePrivatePorts makes all agents look like those of a release without private ports.
var hidePrivatePorts = admission.Plugin{Name: "OldAgents", Mutate: func(_ context.Context, r *admission.Request) error {
	if lease, ok := r.Object.(*coordinationv1.Lease); ok && lease.Namespace == agentapi.LeaseNamespace {
		state := agentapi.StateOf(lease)
		if at := slices.Index(state.Features, agentapi.PrivatePortsFeature); at >= 0 {
			state.Features = slices.Delete(state.Features, at, at+1)
			agentapi.SetState(lease, state)
		}
	}
	return nil
}}

func needsOfNewRelease(u *unit) agent.Needs {
	needs := u.Spec.Needs
	needs.Ports = slices.Clone(needs.Ports)
	for i := range needs.Ports {
		needs.Ports[i].Private = true
	}
	return needs
}

// upgradeMembers gives the members a release of the application that needs what no agent has, and rolls them back.
func (s *service) upgradeMembers() {
	s.newRelease.Store(true)
	s.restartMembers()
	var names []string
	for _, a := range s.apps {
		names = append(names, a.name)
	}
	s.suffer(breakdown{what: "all units are on outdated agents", names: names})
	s.newRelease.Store(false)
	s.restartMembers()
}
