// App is the application that TestMixedVersions builds with the checkout and with the latest release, so it may use only the API of both.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// build is the name of the binary, which tells the test which version has done something.
var build = filepath.Base(os.Args[0])

func main() {
	supervise()
	server := controlplane.Config{
		Kinds: []*kind.Kind{api.Machines.Kind(), api.Tasks.Kind(), api.TaskSets.Kind(), api.Scripts.Kind()},
		Agents: []controlplane.Agents{{
			Kind:  api.Machines.Kind(),
			Offer: agent.Offers(offer),
			Runs: []agent.AnyUnits{
				agent.Units[*api.Task]{Kind: api.Tasks, Needs: needs, Sets: api.TaskSets.Kind()},
				agent.Units[*api.Script]{Kind: api.Scripts, Needs: func(s *api.Script) agent.Needs { return agent.Needs{Agent: s.Spec.Agent} }},
			},
			Timeout: 10 * time.Minute, // so that a loaded machine loses no agent
		}},
	}
	machine := agent.Config{
		Kind:    api.Machines.Kind(),
		Object:  api.Machines.New(),
		Runners: append(containerRunners(), agent.Runner[*api.Task]{Kind: api.Tasks, Run: run, Exec: echo}),
	}
	commands := cli.New(cli.App{Name: "app", Config: &server, Agent: &machine})
	commands.Root.AddCommand(rewriteCommand())
	addRequestCommand(commands)
	cli.Main(commands.Root)
}

func offer(*api.Machine) agent.Offer {
	o := agent.Offer{Resources: agent.Resources{"slots": api.Slots}}
	if err := json.Unmarshal([]byte(`{"Devices": {"gpu": ["GPU-0"]}}`), &o); err != nil { // a release without the field ignores it
		panic(err)
	}
	return o
}

func needs(task *api.Task) (n agent.Needs) {
	if task.Spec.Needs == "" {
		return n
	}
	if err := json.Unmarshal([]byte(task.Spec.Needs), &n); err != nil {
		panic(err) // the API rejects the task
	}
	return n
}

func run(ctx context.Context, t *agent.Task[*api.Task]) error {
	fmt.Fprintln(t.Log, t.Unit.Spec.Version, "on", build)
	if err := t.UpdateStatus(ctx, func(task *api.Task) { task.Status.StartedBy = build }); err != nil {
		return err
	}
	switch t.Unit.Spec.Result {
	case api.Succeed:
		return nil
	case api.Fail:
		return errors.New("failed as specified")
	case api.Serve, api.ServeErrors:
		return serve(t)
	}
	<-ctx.Done()
	return nil
}

// echo prints the command and the build, and then copies its input.
func echo(_ context.Context, _ *agent.Task[*api.Task], e *agent.Exec) error {
	fmt.Fprintln(e.Stdout, strings.Join(e.Command, " "), "on", build)
	_, err := io.Copy(e.Stdout, e.Stdin)
	return err
}
