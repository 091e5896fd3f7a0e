package cli_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestEnrollment(t *testing.T) {
	app := farm()
	app.Config.Agents[0].Enroll = func(context.Context, agent.Enrollment) (agent.Decision, error) {
		return agent.Decision{Verdict: agent.Hold, Reason: "unknown serial number"}, nil
	}
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	admin.run("token create member --uses 1").fails(t, 2, "only to a token for agents")
	admin.run("token create agent --labels zone=a").fails(t, 2, "begins with reserved.keelson.dev/")
	flags := admin.do("token create agent --name a --uses 1 --labels reserved.keelson.dev/zone=east")
	join := func(more string) *process {
		return run(t, fmt.Sprint("agent --name a --data-dir ", t.TempDir(), " ", flags, more))
	}
	require.Contains(t, join("--labels reserved.keelson.dev/trust=prod").wait().stderr.String(), "are reserved")

	const waiting = `unknown serial number.*enrollment approve ([\w-]+)`
	join("").await(t, waiting)
	other := join("")
	id := other.await(t, waiting)
	require.Regexp(t, id+` +boxes.farm.example.com +a +new .* unknown serial number`, admin.do("enrollment list"))
	require.Contains(t, admin.run("status").wait().stdout.String(), "enrollments that are held: a, a")
	admin.run("enrollment approve a").fails(t, 1, "2 enrollments match")
	admin.run("enrollment approve b").fails(t, 1, "no held enrollment")
	admin.do("enrollment deny %s --reason stolen", id)
	other.fails(t, 1, "stolen")
	admin.do("enrollment approve a --labels reserved.keelson.dev/trust=prod")
	admin.until("get boxes -o name -l reserved.keelson.dev/trust=prod,reserved.keelson.dev/zone=east,agent.keelson.dev/ready=true", "/a\n")
	require.Regexp(t, `boxes.farm.example.com .* name a; 1 of 1 used; confers reserved.keelson.dev/zone=east`, admin.do("token list"))
}
