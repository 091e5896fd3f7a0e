package dashboard_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
)

func TestALostAgentListsWhatRanOnIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		needs := func(unit *task) (n agent.Needs) {
			switch unit.Name {
			case "stays":
				n.Policy.OnLost = agent.Stay
			case "once":
				n.Policy.MaxStarts = 1
			case "homeless":
				n.Agent = "b"
			case "sleeps":
				n.Ports, n.SleepAfter = []agent.Port{{Name: "web"}}, 3*time.Minute
			}
			return n
		}
		fleet := agenttest.New(t, controlplane.Config{Tokens: tokens(), Parts: app.Parts{
			app.Agents(workers), app.Units(tasks).WithNeeds(needs), app.Role("machines").CanRead(workers).ForUsers("bob"),
		}})
		lost := fleet.AddAgent(crashingAgent("b", 0, new(atomic.Bool)))
		for _, name := range []string{"stays", "once", "homeless", "sleeps", "deleted"} {
			createTask(t, fleet.Client(), "default", name, 0)
		}
		for i := range 50 {
			createTask(t, fleet.Client(), "default", fmt.Sprint("moves-", i), 0)
		}
		fleet.Advance(10 * time.Second)
		fleet.AddAgent(crashingAgent("a", 0, new(atomic.Bool)))
		ui := dashboard.New(fleet.ControlPlane())
		ann, bob := logIn(t, ui, "admin-token"), logIn(t, ui, "bob-token")
		const page = "?kind=workers.example.com&object=b"
		require.NotContains(t, ann.text(page), "What ran here")

		lost.Cut()
		fleet.Advance(2 * time.Minute)
		createTask(t, fleet.Client(), "default", "stranger", 0)
		require.NoError(t, client.For(fleet.Client(), tasks).Delete(t.Context(), "default", "deleted"))
		fleet.Advance(5 * time.Minute)

		require.Regexp(t, `What ran here Task stays default AgentLost still bound here .* and 5 more Show all`, ann.text(page))
		all := ann.text(page + "&units=all")
		require.Equal(t, 50, strings.Count(all, "Running moved to a ; left "), all)
		require.Regexp(t, `Task once default \w+ ended here; left`, all)
		require.Contains(t, all, "Task homeless default Waiting on no machine; left")
		require.Contains(t, all, "Task sleeps default Asleep last ran on a ; left")
		require.Contains(t, all, "Task deleted default deleted; left")
		require.NotContains(t, all, "stranger")
		require.Regexp(t, `Recent warnings .* and \d+ more Show all`, ann.text("?"))
		require.Contains(t, ann.text("?kind=events&q=type:warning"), "1–50 of")

		require.Contains(t, bob.text(page), "Nothing is known to have run here. Some may be missing")

		fleet.Advance(70 * time.Minute) // the events have expired
		require.Equal(t, 50, strings.Count(ann.text(page+"&units=all"), "Running moved to a ; left "))
	})
}

func TestALostNodeListsItsPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(smallNode + `---
{apiVersion: v1, kind: Pod, metadata: {name: p, namespace: default},
 spec: {terminationGracePeriodSeconds: 0, containers: [{name: main, image: i}]}}`)
		ann := logIn(t, f.ui, "admin-token")
		const page = "?kind=nodes&object=small"

		advance(2 * time.Minute) // no kubelet renews its Lease
		require.Regexp(t, `What ran here Pod p default \w+ still bound here`, ann.text(page))

		// A cluster whose nodes are all lost evicts nothing by itself.
		f.apply(`{apiVersion: v1, kind: Node, metadata: {name: small}, spec: {taints: [{key: gone, effect: NoExecute}]}}`)
		advance(time.Minute)
		require.Contains(t, ann.text(page), "What ran here Pod p default deleted; left")
	})
}
