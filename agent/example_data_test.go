package agent_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// A unit finds its file again after an eviction, and starts empty once its data is given up.
func ExampleData() {
	needs := func(*Letter) agent.Needs {
		return agent.Needs{
			Data:   agent.Data{Keep: true, GiveUpAfter: time.Hour},
			Policy: agent.Policy{Restart: agent.Always, ReportsReady: true},
		}
	}
	started := make(chan struct{})
	run := func(ctx context.Context, t *agent.Task[*Letter]) error {
		path := filepath.Join(t.DataDir, "draft")
		if t.NewData {
			fmt.Println("initializing")
			if err := os.WriteFile(path, []byte("Dear reader"), 0o600); err != nil {
				return err
			}
		}
		draft, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		fmt.Printf("start %d has %q\n", t.Unit.Status.Starts, draft)
		if err := t.UpdateStatus(ctx, func(l *Letter) { l.Status.Ready = true }); err != nil {
			return err
		}
		started <- struct{}{}
		<-ctx.Done()
		return nil
	}

	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	plane := orExit(controlplane.New(controlplane.Config{
		Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{letters.Kind(), printers.Kind()},
		Agents: []controlplane.Agents{{Kind: printers.Kind(), Runs: []agent.AnyUnits{agent.Units[*Letter]{Kind: letters, Needs: needs}}}},
	}))
	running.Go(func() { exitOn(plane.Run(ctx)) })
	printer := printers.New()
	printer.Name = "east"
	a := orExit(agent.Join(ctx, agent.Config{
		Servers: orExit(plane.Servers(ctx)),
		CAHash:  orExit(plane.CAHash(ctx)),
		Token:   orExit(plane.AgentToken(ctx, printers.Kind(), time.Hour)),
		DataDir: dataDir,
		Kind:    printers.Kind(),
		Object:  printer,
		Runners: []agent.AnyRunner{agent.Runner[*Letter]{Kind: letters, Run: run}},
	}))
	running.Go(func() { exitOn(a.Run(ctx)) })

	letter := letters.New()
	letter.Namespace, letter.Name = "default", "draft"
	all := client.For(plane.Client(), letters)
	orExit(all.Create(ctx, letter))
	<-started
	orExit(all.MutateStatus(ctx, "default", "draft", func(l *Letter) error {
		l.Status.Phase = agent.Stopping // which evicts it
		return nil
	}))
	<-started
	letter = orExit(all.Get(ctx, "default", "draft"))
	exitOn(agent.GiveUpData(ctx, plane.Client(), letters, letter))
	<-started
	exitOn(a.Leave(ctx))

	// Output:
	// initializing
	// start 1 has "Dear reader"
	// start 2 has "Dear reader"
	// initializing
	// start 3 has "Dear reader"
}
