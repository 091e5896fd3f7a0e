package outages

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// staysHealthy looks at the list every second, during an operation and for a minute from its beginning.
func (s *scene) staysHealthy(operation func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		operation()
	}()
	defer func() { <-done }()
	for range 60 {
		list := s.list()
		require.True(s.t, list.Healthy(), describe(list.Current))
		require.Empty(s.t, describe(list.Ended))
		time.Sleep(time.Second)
	}
}

func TestOrderlyChangesOfMembersAreNoProblem(t *testing.T) {
	testenv.Long(t)
	restart := func(s *scene, m *Member) {
		m.Stop()
		time.Sleep(8 * time.Second)
		s.site.Start(m)
	}
	remove := func(s *scene, m *Member) {
		m.removed.Store(true)
		s.must(s.plane().RemoveMember(s.t.Context(), m.Name))
	}
	for name, operation := range map[string]func(s *scene, leader, follower *Member){
		"restart a follower": func(s *scene, _, follower *Member) { restart(s, follower) },
		"restart the leader": func(s *scene, leader, _ *Member) { restart(s, leader) },
		"remove a follower":  func(s *scene, _, follower *Member) { remove(s, follower) },
		"remove the leader":  func(s *scene, leader, _ *Member) { remove(s, leader) },
		"change the leader":  func(s *scene, _, follower *Member) { s.moveRaftLeader(follower) },
	} {
		for _, delay := range []time.Duration{0, 3 * time.Second, 7 * time.Second} { // members are probed every ten seconds
			t.Run(name+" after "+delay.String(), func(t *testing.T) {
				inScene(t, func(s *scene) {
					leader, others := s.startSite(controlplane.Config{})
					time.Sleep(10*time.Second + delay)
					s.staysHealthy(func() { operation(s, leader, others[1]) })
				})
			})
		}
	}
}

func TestAJoiningMemberIsNoProblem(t *testing.T) {
	inScene(t, func(s *scene) {
		s.joinMembers()
		s.member = s.site.X
		s.staysHealthy(func() { s.join(s.site.Z, s.t.TempDir(), s.site.X) })
	})
}

// A script that restarts members in turn relies on the exit code of status.
func TestAStoppedVoterIsAProblemAtOnceForACallerThatAsks(t *testing.T) {
	inScene(t, func(s *scene) {
		_, others := s.startSite(controlplane.Config{})
		others[1].Stop()
		current, _, err := s.plane().Problems(s.t.Context())
		s.must(err)
		require.Equal(s.t, problems.MemberUnhealthy, current[0].Cause)
	})
}
