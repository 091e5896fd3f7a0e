package cli_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/cli/agentcli"
)

func TestSmallAgentHasTheSameHelp(t *testing.T) {
	t.Parallel()
	full := farm()
	full.EnvPrefix, full.JSONLogs = "FARM", true
	small := agentcli.New(agentcli.App{Name: "farm", Agent: farm().Agent, EnvPrefix: "FARM", JSONLogs: true})
	help := startTree(t, small.Root, "", "agent", "--help").succeeds(t)
	require.Equal(t, start(t, full, "", "agent", "--help").succeeds(t), help)
	require.Regexp(t, `(?s)FARM_DATA_DIR.*\(default json\).*--metrics-listen`, help)
}

func TestSmallAgentRunsUnits(t *testing.T) {
	s, dir := startServer(t, t.TempDir(), ""), t.TempDir()
	t.Setenv("SMALL_NAME", "small")
	config := write(t, "data-dir: "+dir+"\ndrain-timeout: 0d\n")
	runAgent := func(flags string) *process {
		app := agentcli.App{Agent: farm().Agent, EnvPrefix: "SMALL"}
		var commands agentcli.Commands
		app.RunAgent = func(ctx context.Context, a *agent.Agent) error {
			commands.Agent.Print("RunAgent was called")
			return a.Run(ctx)
		}
		commands = agentcli.New(app)
		p := startTree(t, commands.Root, "", strings.Fields("agent --config "+config+" "+flags)...)
		p.await(t, "small has joined")
		return p
	}
	first := runAgent(s.do("token create agent"))
	require.Equal(t, "RunAgent was called", first.stop().succeeds(t))

	runAgent("") // a restart needs no flags to join
	s.apply(fmt.Sprintf(aTask, "a", 1))
	s.until("logs a", "three")
}

func TestSmallAgentWithoutAConfig(t *testing.T) {
	t.Parallel()
	startTree(t, agentcli.New(agentcli.App{}).Root, "", "agent").fails(t, 2, "App.Agent.Object: required")
}
