package outages

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// stallLog holds up a round of the list, at the line that it logs about a cordoned agent. It returns when that has happened.
func stallLog(s *scene) func() {
	stalled, resumed := make(chan struct{}, 1), make(chan struct{})
	core, _ := observer.New(zap.WarnLevel)
	cfg := platformConfig()
	cfg.Logger = zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
		if e.Message == "a problem has begun" && len(stalled) == 0 {
			stalled <- struct{}{}
			select {
			case <-resumed:
			case <-s.t.Context().Done():
			}
		}
		return nil
	}))
	s.fleet = agenttest.New(s.t, cfg)
	s.fleet.AddAgent(steadyAgent("a"))
	s.label(agentapi.CordonLabel, true)
	s.await(time.Minute, func(adminapi.ProblemList) bool { return len(stalled) > 0 })
	return func() {
		close(resumed)
		s.label(agentapi.CordonLabel, false)
	}
}

func TestAListThatIsNotRenewedIsAFailure(t *testing.T) {
	inScene(t, func(s *scene) {
		const gauge = `keelson_problems{cause="ListOutdated",severity="failure"} `
		resume := stallLog(s)
		time.Sleep(20 * time.Second)
		require.Nil(s.t, find(s.list().Current, problems.ListOutdated))
		require.Contains(s.t, s.metrics(), gauge+"0")

		time.Sleep(11 * time.Second)
		require.Contains(s.t, s.metrics(), gauge+"1")
		var status adminapi.ProblemList
		s.get(authn.System("admin"), adminapi.ProblemsPath+"?refresh", &status) // as the command status does
		require.Equal(s.t, 1, status.Count().Failures)
		var seen adminapi.ProblemList
		s.get(plainUser, adminapi.ProblemsPath, &seen)
		require.NotNil(s.t, find(seen.Current, problems.ListOutdated), "it qualifies everybody's list")
		var e adminapi.Explanation
		s.get(authn.System("admin"), adminapi.ExplainPath+"?resource=namespaces&name=default", &e)
		require.Contains(s.t, e.Incomplete, "has not been renewed")
		s.get(plainUser, adminapi.ProblemsPath+"?inherited", &seen) // as the dashboard does
		require.Equal(s.t, e.Incomplete, seen.Incomplete)
		current, _, err := s.plane().Problems(s.t.Context())
		s.must(err)
		require.True(s.t, slices.ContainsFunc(current, func(p controlplane.Problem) bool { return p.Cause == problems.ListOutdated }))

		resume()
		time.Sleep(15 * time.Second)
		require.Contains(s.t, s.metrics(), gauge+"0")
		require.Nil(s.t, find(s.list().Current, problems.ListOutdated))
		require.NotNil(s.t, find(s.list().Ended, problems.ListOutdated))
	})
}
