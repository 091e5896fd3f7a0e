package unitstatus

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// randomWrite returns what some writer sends for a unit. Agents and clients are those of release 2ca0ad0b.
func randomWrite(r *rand.Rand, s agent.UnitStatus, needs agent.Needs, now time.Time) (agent.UnitStatus, unitstate.Writer, error) {
	switch n := r.IntN(10); {
	case n == 0 && Is(&s, unitstate.Active):
		s.Phase, s.Reason = agent.Stopping, oneOf(r, "", "Canceled", "Suspended", "GangFailed", "WaitTimedOut", "Error")
		return asReleased(s), unitstate.Client, nil
	case n < 3 && Is(&s, unitstate.Stopping):
		s.Phase = agent.Stopped
		return asReleased(s), unitstate.Agent, nil
	case n < 4 && Is(&s, unitstate.Bound):
		s.Phase, s.Reason, s.Starts, s.StartedAt = agent.Running, "", s.Starts+1, atSecond(0)
		return asReleased(s), unitstate.Agent, nil
	case n < 6 && Is(&s, unitstate.Started):
		reports := [][2]string{{"Bound", "Error"}, {"Bound", "Preparing"}, {"Failed", "Error"}, {"Succeeded", ""}}
		reports = append(reports, [][2]string{
			{"Bound", "Restored"}, {"Bound", "StandIn"}, {"Running", "UnitDraining"}, {"Running", "StoppingToSleep"},
		}...)
		if needs.SleepAfter > 0 {
			reports = append(reports, [2]string{"Stopped", "Asleep"})
		}
		report := oneOf(r, reports...)
		s.Phase, s.Reason = agent.Phase(report[0]), report[1]
		return asReleased(s), unitstate.Agent, nil
	}
	c := &Observe{Needs: needs, Created: atSecond(0).Time, Agent: oneOf(r, Present, Present, Present, Silent, Lost, Gone)}
	c.Needs.Suspended, c.Needs.Canceled = r.IntN(8) == 0, r.IntN(40) == 0
	bind, data := Bind{Agent: "a", Fence: now.Unix(), Needs: &needs}, agent.DataStatus{Unavailable: oneOf(r, "", "", "lost")}
	events := []Event{c, c, c, bind, bind, Evacuate{}, Wake{}, TakeOver{}, LocateData{Data: data}, Obstruct{Why: "full"}}
	run := s
	run.Phase, run.Fence, run.Starts, run.StartedAt = agent.Running, s.Fence+1, s.Starts+1, atSecond(0)
	events = append(events, Adopt{Run: &run})
	if result := run; r.IntN(8) == 0 {
		result.Phase, result.Agent, result.Reason = agent.Succeeded, "b", ""
		events = append(events, AdoptResult{Result: &result})
	}
	if needs.WholeGang {
		c.GangFence, events = now.Unix(), append(events, FailGang{}, ReleaseGang{})
	}
	s, err := Apply(s, now, oneOf(r, events...))
	return s, unitstate.ControlPlane, err
}

func TestRandomLivesFollowTheTables(t *testing.T) {
	r, used, seen := rand.New(rand.NewPCG(1, 2)), map[int]bool{}, unitstate.State(0)
	for range 2000 {
		needs := oneOf(r, agent.Needs{SleepAfter: time.Minute}, agent.Needs{WholeGang: true}, agent.Needs{WaitTimeout: 20 * time.Second})
		needs.Tokens = []string{"files"}
		needs.Retry.Limit, needs.Policy.MaxStarts = r.Int32N(3), r.Int32N(4)
		for was, w := (agent.UnitStatus{Phase: agent.Waiting}), writeWith(needs); !was.Ended(); w.Time = w.Time.Add(time.Second) {
			shared := Extended(&was)
			now, by, err := randomWrite(r, was, needs, w.Time)
			if err != nil {
				continue
			}
			Complete(&was, &now, w)
			from, to := Of(&was), Of(&now)
			require.NoError(t, Check(&was, &now))
			require.True(t, from == to || unitstate.Allows(by, from, to), "%s to %s", from, to)
			if by != unitstate.ControlPlane {
				require.Empty(t, Changes(&was, &now, w).Beyond(by), "%s to %s", from, to)
			}
			if by == unitstate.Client || (by == unitstate.Agent && CauseOf(&was) == unitstate.CauseEvicted) {
				require.Equal(t, unitstate.CauseEvicted, CauseOf(&now))
			} else if CauseOf(&now) != unitstate.CauseEvicted {
				require.Equal(t, to, Of(new(asReleased(now))), "a released member sees the same state")
			}
			if by == unitstate.Agent && from.In(unitstate.Started) && now.Reason == "Error" {
				require.Equal(t, was.Starts, now.LastFailure().Start)
				require.Empty(t, cmp.Or(now.Keelson.EarlierFailure, &agent.Stop{}).Reason, "a failure is stored once")
			} else {
				require.Equal(t, was.LastFailure(), now.LastFailure(), "%s to %s", from, to)
			}
			require.Equal(t, shared, Extended(&was))
			for i, row := range unitstate.Transitions() {
				used[i] = used[i] || (from != to && row.By&by != 0 && row.From&from != 0 && row.To&to != 0)
			}
			was, seen = now, seen|to
		}
	}
	require.Equal(t, unitstate.Canceled<<1-1, seen)
	for i, row := range unitstate.Transitions() {
		require.True(t, used[i], row.Label)
	}
}

func TestCheckRejects(t *testing.T) {
	running := agent.UnitStatus{Phase: agent.Running, Agent: "a", Fence: 1, Starts: 1}
	for want, was := range map[string]agent.UnitStatus{
		"Queued cannot become Running":   {},
		"Stopping cannot become Running": {Phase: agent.Stopping, Agent: "a", Fence: 1},
		"Failed cannot become Running":   {Phase: agent.Failed, Agent: "a", Fence: 1},
		"without a wait":                 {Phase: agent.Running, Agent: "b", Fence: 1},
		"the starts fell":                {Phase: agent.Running, Agent: "a", Fence: 1, Starts: 2},
	} {
		require.ErrorContains(t, Check(&was, &running), want)
	}
	_, err := Apply(running, time.Time{}, Wake{})
	require.ErrorContains(t, err, "does not apply to a unit that is Running")
}

var write = flag.Bool("write", false, "rewrite the diagram in the manual")

// diagram shows the transitions between phases.
func diagram() string {
	phases := []struct {
		name   agent.Phase
		states unitstate.State
	}{
		{agent.Waiting, unitstate.Waiting}, {agent.Bound, unitstate.Bound}, {agent.Running, unitstate.Started},
		{agent.Stopping, unitstate.Stopping}, {agent.Stopped, unitstate.Stopped | unitstate.FallingAsleep},
		{agent.Succeeded, unitstate.Succeeded}, {agent.Failed, unitstate.Failed}, {agent.Canceled, unitstate.Canceled},
	}
	lines := []string{"stateDiagram-v2", "direction LR"}
	for _, from := range phases {
		for _, to := range phases {
			var labels []string
			for _, row := range unitstate.Transitions() {
				if from != to && row.From&from.states != 0 && row.To&to.states != 0 {
					labels = append(labels, row.Label)
				}
			}
			if labels != nil {
				lines = append(lines, fmt.Sprintf("%s --> %s: %s", from.name, to.name, strings.Join(slices.Compact(labels), ", ")))
			}
		}
	}
	return strings.Join(lines, "\n    ") + "\n"
}

func TestDiagram(t *testing.T) {
	const file = "../../../docs/agents.md"
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	block := regexp.MustCompile("stateDiagram-v2[^`]*")
	if *write {
		page = block.ReplaceAllLiteral(page, []byte(diagram()))
		require.NoError(t, os.WriteFile(file, page, 0o644))
	}
	require.Equal(t, diagram(), string(block.Find(page)), "run this test with -args -write")
}
