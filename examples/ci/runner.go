package main

import (
	"context"
	"os/exec"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// runnerConfig describes a runner. On SIGTERM it finishes its jobs, hands its services over, and leaves.
func runnerConfig(r *Runner, run func(context.Context, *agent.Task[*Work]) error) agent.Config {
	return agent.Config{
		Kind:   runners.Kind(),
		Object: r,
		Runners: []agent.AnyRunner{
			agent.Runner[*Work]{Kind: jobs, Run: run, Exec: runCommand},
			agent.Runner[*Work]{Kind: services, Run: run, Exec: runCommand},
		},
		DrainTimeout: time.Hour,
		Ephemeral:    true,
	}
}

func runScript(ctx context.Context, t *agent.Task[*Work]) error {
	cmd := exec.Command("sh", "-ec", t.Unit.Spec.Script)
	if name := t.Unit.Spec.Secret; name != "" {
		secret, err := client.For(t.Client, kind.Secret).Get(ctx, t.Unit.Namespace, name)
		if err != nil {
			return err
		}
		for key, value := range secret.Data {
			t.Mask(string(value))
			cmd.Env = append(cmd.Environ(), key+"="+string(value))
		}
	}
	return t.RunCommand(ctx, cmd)
}

func runCommand(_ context.Context, t *agent.Task[*Work], e *agent.Exec) error {
	cmd := exec.Command(e.Command[0], e.Command[1:]...)
	cmd.Dir = t.Dir
	return e.Run(cmd)
}
