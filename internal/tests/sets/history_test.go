package sets_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

func (f *farm) storedSet() *set {
	s, err := client.For(f.Client(), sets).Get(f.t.Context(), "default", "web")
	require.NoError(f.t, err)
	return sets.Copy(s)
}

// results returns the results of the revisions by their versions.
func (f *farm) results() map[string]string {
	results := map[string]string{}
	for _, r := range f.storedSet().Status.History {
		results[r.Template.Spec.Version] = r.Result
	}
	return results
}

func TestHistoryKeepsTheFailureOfAnUndoneVersion(t *testing.T) {
	for name, needs := range map[string]agent.Needs{
		"replaced":  {},
		"restarted": {Policy: agent.Policy{Restart: agent.Always}},
		"retried":   {Retry: agent.Retry{Limit: 100}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 10)
				good := f.create(setSpec{}).Spec.Template
				f.Advance(time.Minute)
				began := time.Now()
				f.change(func(s *setSpec) { s.Template.Spec = serverSpec{Version: "fails", Needs: needs} })
				f.Advance(30 * time.Second)
				require.Equal(t, map[string]string{"1": "Complete", "fails": "InProgress"}, f.results())
				f.change(func(s *setSpec) { s.Template = good })
				f.Advance(time.Minute)
				f.RestartControlPlane()
				f.Advance(time.Minute)

				require.Equal(t, map[string]string{"1": "Complete", "fails": "Superseded"}, f.results())
				history := f.storedSet().Status.History
				require.WithinDuration(t, began, history[0].StartedAt.Time, time.Second)
				require.Contains(t, history[0].Message, "0 of 1 units are updated and available")
				require.Contains(t, history[0].LastFailure, "failed on a: broken")
				require.WithinRange(t, history[0].LastFailureAt.Time, history[0].StartedAt.Time, history[1].StartedAt.Time)
				require.Empty(t, history[1].LastFailure+history[1].Message)
			})
		})
	}
}

func TestHistoryHasTheResultOfEachRollout(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 10)
		f.create(setSpec{ProgressDeadlineSeconds: 60})
		f.roll("hangs")
		f.await("ProgressDeadlineExceeded")
		require.Equal(t, map[string]string{"1": "Complete", "hangs": "Stalled"}, f.results())
		f.change(func(s *setSpec) { s.Paused, s.Template.Spec.Version = true, "2" })
		stalled := f.await("Paused").Status.History[1]
		require.Contains(t, stalled.Message, "0 of 1 units are updated and available, 1 not available yet, 1 old")
		require.Equal(t, map[string]string{"1": "Complete", "hangs": "Stalled", "2": "Paused"}, f.results())
		f.change(func(s *setSpec) { s.Paused = false })
		f.await("RolloutComplete")
		f.change(func(s *setSpec) { s.Replicas = new(int32(20)) })
		f.await("Scaling")
		require.Equal(t, map[string]string{"1": "Complete", "hangs": "Stalled", "2": "Complete"}, f.results())
	})
}
