package clustersim_test

import (
	"slices"

	"github.com/keelson-dev/keelson/agent"
)

func needsOfNewRelease(u *unit) agent.Needs {
	needs := u.Spec.Needs
	needs.Ports = slices.Clone(needs.Ports)
	for i := range needs.Ports {
		needs.Ports[i].Private = true
	}
	return needs
}

// upgradeMembers gives the members a release of the application with a need that no running unit has, and rolls them back.
func (s *service) upgradeMembers() {
	s.newRelease.Store(true)
	s.restartMembers()
	s.newRelease.Store(false)
	s.restartMembers()
}
