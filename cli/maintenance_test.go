package cli_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

// TestUpgradeOfAnAgentEndsNoBusyUnit runs the commands of the manual.
func TestUpgradeOfAnAgentEndsNoBusyUnit(t *testing.T) {
	t.Parallel()
	over := make(chan struct{})
	matches := func(line string) *process {
		app := farm()
		app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Needs: func(*task) agent.Needs {
			return agent.Needs{Busy: true, Policy: agent.Policy{MaxStarts: 1}}
		}}
		app.Agent.Runners[0] = agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, _ *agent.Task[*task]) error {
			select {
			case <-over:
			case <-ctx.Done():
			}
			return ctx.Err()
		}}
		return start(t, app, "", strings.Fields(line)...)
	}
	admin := user{t, matches("server --listen 127.0.0.1:0 --data-dir "+t.TempDir()).await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	join := "agent --name a --data-dir " + t.TempDir() + " " + admin.do("token create agent")
	machine := matches(join)
	admin.apply(fmt.Sprintf(aTask, "match", 1))
	admin.do("wait task/match --for=condition=Ready --timeout=-1s")
	admin.run("restart match").fails(t, 1, "no start left")

	script := regexp.MustCompile("(?s)## Upgrade agents.*?```sh\n(.*?)```").FindStringSubmatch(read(t, "../docs/upgrades.md"))[1]
	for line := range strings.Lines(strings.ReplaceAll(script, "host/", "box/")) {
		line, _, _ = strings.Cut(line, "#")
		args, ours := strings.CutPrefix(line, "./gameservers ")
		if !ours {
			machine.stop().succeeds(t)
			machine = matches(join)
			continue
		}
		p := matches(args + " --kubeconfig " + admin.kubeconfig)
		if strings.HasPrefix(args, "drain") {
			p.await(t, `waiting for task default/match \(busy\)`)
			interrupted := admin.run("drain a")
			interrupted.await(t, "waiting for")
			interrupted.stop().fails(t, 1, `"uncordon a" ends that`)
			admin.apply(fmt.Sprintf(aTask, "next", 1))
			close(over)
		}
		p.succeeds(t)
	}
	admin.do("wait task match next --for=condition=Complete --timeout=-1s")
}

func TestGetAndStatusShowWhyASetIsDown(t *testing.T) {
	t.Parallel()
	app := withPools()
	app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(t *task) agent.Needs {
		return agent.Needs{Suspended: t.Spec.CPUs == 0}
	}}
	s := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	awaitStatus := func(code int, pattern string) {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			p := start(t, withPools(), "", "status", "--kubeconfig", admin.kubeconfig).wait()
			require.Regexp(c, pattern, p.stdout.String())
			require.Equal(c, code, p.code)
		}, patience, 50*time.Millisecond)
	}
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	admin.do("wait box/a --for=create --for=condition=Ready --timeout=-1s")
	require.Equal(t, "box/a is cordoned\n", admin.do("cordon a"))
	admin.do("cordon box/a")
	admin.run("cordon absent").fails(t, 1, "not found")
	require.Regexp(t, `READY +DRAINING +CLOSED +RELEASE +AGE\na +true +false +Cordoned +\w`, admin.do("get boxes"))
	awaitStatus(0, `(?s)0 draining, 1 cordoned.*Warning: boxes that are cordoned: a`)

	const pool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: %s}, spec: {replicas: %d, template: {spec: {cpus: %d}}}}`
	for cpus, name := range []string{"suspended", "web"} { // an empty set completes its first rollout at once
		admin.pipe(fmt.Sprintf(pool, name, 0, cpus), "apply").succeeds(t)
		admin.do("wait pool/%s --for=jsonpath={.status.stableRevision}=1 --timeout %s", name, patience)
		admin.pipe(fmt.Sprintf(pool, name, 1, cpus), "apply").succeeds(t)
	}
	awaitStatus(1, "Problem: sets that have no available unit: pool default/web\n")
	admin.do("uncordon a")
	awaitStatus(0, "0 draining\n")

	run(t, "agent --name full --min-free-space 1000000Gi --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	admin.until("get box full", "Unhealthy")
	require.Regexp(t, `full +true +false +Unhealthy`, admin.do("get box full"))
}
