package command

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

func TestStatusAdvisesGivingUpOnlyStrandedData(t *testing.T) {
	waiting := func(name, why, reason string) dataDirectory {
		owner := agentapi.DataOwner{Resource: "tasks.example.com", Namespace: "default", Name: name}
		return dataDirectory{Owner: owner, State: dataOwned, Unavailable: why, Reason: reason}
	}
	s := &report{}
	s.UnreportedAgents = []string{"box/b"}
	s.noteData([]dataDirectory{waiting("intact", "it was restored", ""), waiting("lost", "b is lost; it waits", agentapi.MachineLost)})
	s.diagnoseData()
	require.Len(t, s.UnavailableData, 2)
	require.Len(t, s.Problems, 3)
	require.Contains(t, s.Problems[0].Message, "until these report: box/b")
	require.Contains(t, s.Problems[0].Advice, "units then start without the data that only they have")
	const advice = `start or uncordon their machines, or run "data give-up" to let a unit start empty, without its data on that machine`
	require.Equal(t, []problem{
		{"units that wait for their data: tasks default/lost (b is lost)", advice, false},
		{"units that wait, although their data is not lost: tasks default/intact (it was restored)", `run "explain" for each`, true},
	}, s.Problems[1:])
}

func TestStatusNamesTheDataOnMachinesThatItAdvisesDeleting(t *testing.T) {
	on := func(agent, name, state string) dataDirectory {
		owner := agentapi.DataOwner{Resource: "tasks.example.com", Namespace: "default", Name: name}
		return dataDirectory{Agent: agent, Owner: owner, State: state}
	}
	adviceFor := func(notReady ...string) string {
		s := &report{Machines: []machines{{Resource: "boxes", NotReady: notReady}}}
		s.noteData([]dataDirectory{
			on("a", "elsewhere", dataOwned), on("b", "home", dataOwned), on("b", "db-2", dataRetained), on("b", "old", dataRemoving),
		})
		s.diagnose(time.Now())
		at := slices.IndexFunc(s.Problems, func(p problem) bool { return strings.HasPrefix(p.Message, "boxes that are not ready") })
		require.GreaterOrEqual(t, at, 0)
		return s.Problems[at].Advice
	}
	const advice = "check that they run and reach the API, or delete the objects of those that are permanently gone"
	require.Equal(t, advice, adviceFor("c"))
	const atStake = "; no other machine gets the lasting data of tasks default/home on b, tasks default/db-2 on b"
	require.Equal(t, advice+atStake, adviceFor("b", "c"))
}
