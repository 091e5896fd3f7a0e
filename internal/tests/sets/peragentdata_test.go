package sets_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var keepsData = agent.Needs{Data: agent.Data{Keep: true}}

func (f *farm) setEvacuated(evacuated bool, names ...string) {
	for _, name := range names {
		f.changeOffer(name, func(o *agent.Offer) { o.Evacuate = evacuated })
	}
	f.Advance(30 * time.Second)
}

func TestPerAgentDataOutlastsADrain(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		found := make(chan string, 10)
		f.addHostThatRuns("a", 1, func(ctx context.Context, task *agent.Task[*server]) error {
			path := filepath.Join(task.DataDir, "position")
			position, _ := os.ReadFile(path) // the first start finds none
			found <- string(position)
			if err := os.WriteFile(path, []byte("line 7"), 0o600); err != nil {
				return err
			}
			return runServer(ctx, task)
		})
		f.addHost("b", 1)
		f.createWithNeeds(setSpec{PerAgent: true}, keepsData)
		require.Empty(t, <-found)

		f.setEvacuated(true, "a")
		require.Equal(t, map[string]int{"": 1, "b": 1}, f.tally(hostOf))
		require.True(t, meta.IsStatusConditionTrue(f.await("RolloutComplete").Status.Conditions, "Ready"))

		f.RestartControlPlane()
		f.Advance(time.Minute)
		require.Empty(t, found)
		f.setEvacuated(false, "a")
		require.Len(t, f.running(), 2)
		require.Equal(t, "line 7", <-found)
	})
}

func TestDrainOfPerAgentDataKeepsTheBudgetAndBusyUnits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addZonedHosts(1, "a", "b", "c")
		f.createWithNeeds(setSpec{PerAgent: true, MinAvailable: amount("1")}, keepsData)
		all := f.servers()
		f.setBusy(true, all...)
		f.setEvacuated(true, "a", "b", "c")
		f.undisturbed(all...)

		seen := f.observe()
		f.setBusy(false, all...)
		f.Advance(30 * time.Second)
		require.Equal(t, 1, seen().fewestAvailable)
		require.Len(t, f.running(), 1)
		require.Len(t, f.servers(), 3)
	})
}

func TestDrainedPerAgentUnitHoldsUpNoRolloutAndGoesWithItsAgent(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		added := f.addZonedHosts(1, "a", "b", "c")
		f.createWithNeeds(setSpec{PerAgent: true}, keepsData)
		f.setEvacuated(true, "a", "b")
		f.roll("2")
		f.await("RolloutComplete")
		require.Equal(t, map[string]int{"/1": 2, "c/2": 1}, f.tally(hostAndVersion))

		added["a"].Crash()
		require.NoError(t, client.For(f.Client(), hosts).Delete(t.Context(), "", "a"))
		f.setEvacuated(false, "b")
		require.Equal(t, map[string]int{"b/2": 1, "c/2": 1}, f.tally(hostAndVersion))
	})
}

func TestDrainedPerAgentUnitOutlastsItsTimeouts(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 1)
		f.addHost("witness", 1)
		needs := agent.Needs{Data: agent.Data{Keep: true, GiveUpAfter: time.Minute}, WaitTimeout: time.Minute}
		f.createWithNeeds(setSpec{PerAgent: true}, needs)
		directory := func(s *server) string { return fmt.Sprint(s.UID, s.Status.Data().Generation) }
		before := f.tally(directory)

		f.setEvacuated(true, "a")
		a.Crash()
		f.Advance(5 * time.Minute)
		a.Restart()
		f.Advance(10 * time.Second)
		f.setEvacuated(false, "a")
		require.Len(t, f.running(), 2)
		require.Equal(t, before, f.tally(directory))
	})
}

func TestSleeperOnADrainedAgentDoesNotCountForTheBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, runListening)
		needs := keepsData
		needs.Ports, needs.SleepAfter = []agent.Port{{Name: "web"}}, 5*time.Minute
		f.createWithNeeds(setSpec{PerAgent: true, MinAvailable: amount("1")}, needs)
		f.Advance(6 * time.Minute)
		require.True(t, f.servers()[0].Status.Asleep())
		f.addHostThatRuns("b", 1, runListening)
		f.Advance(10 * time.Second)

		f.setEvacuated(true, "a", "b")
		require.Equal(t, map[string]int{"": 1, "b": 1}, f.tally(hostOf))
	})
}
