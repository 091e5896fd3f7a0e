package command

import (
	"testing"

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
	require.Equal(t, []problem{
		{"units that wait for their data: tasks default/lost (b is lost)", `start or uncordon their machines, or run "data give-up"`, false},
		{"units that wait, although their data is not lost: tasks default/intact (it was restored)", `run "explain" for each`, true},
	}, s.Problems[1:])
}
