package agent_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

// Two members of a gang start together on different machines, and the first waits until it sees the other.
func ExampleTask_Peers() {
	needs := func(*Letter) agent.Needs {
		return agent.Needs{
			Gang: "mailing", GangSize: 2,
			WholeGang: true,
			Peers:     true,
			Spread:    []agent.Spread{{Max: 1}},
		}
	}
	run := func(ctx context.Context, t *agent.Task[*Letter]) error {
		for range t.Changes(ctx) {
			peers, err := t.Peers(ctx)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(peers, func(p *Letter) bool { return p.Status.StartedAt == nil }) {
				continue
			}
			if agent.Index(t.Unit) == 0 {
				fmt.Println("members:", len(peers), "apart:", peers[0].Status.Agent != peers[1].Status.Agent)
			}
			return nil
		}
		return ctx.Err()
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
	for _, name := range []string{"east", "west"} {
		printer := printers.New()
		printer.Name = name
		a := orExit(agent.Join(ctx, agent.Config{
			Servers: orExit(plane.Servers(ctx)),
			CAHash:  orExit(plane.CAHash(ctx)),
			Token:   orExit(plane.AgentToken(ctx, printers.Kind(), time.Hour)),
			DataDir: dataDir + "/" + name,
			Kind:    printers.Kind(),
			Object:  printer,
			Runners: []agent.AnyRunner{agent.Runner[*Letter]{Kind: letters, Run: run}},
		}))
		running.Go(func() { exitOn(a.Run(ctx)) })
	}

	for _, name := range []string{"part-1", "part-2"} {
		letter := letters.New()
		letter.Namespace, letter.Name = "default", name
		orExit(client.For(plane.Client(), letters).Create(ctx, letter))
	}
	all := controller.NewInformer(plane.Client(), letters, controller.InformerConfig{})
	running.Go(func() { exitOn(all.Run(ctx)) })
	first := orExit(all.WaitFor(ctx, "default", "part-1", func(l *Letter, exists bool) bool { return exists && l.Status.Ended() }))
	fmt.Println(first.Status.Phase)

	// Output:
	// members: 2 apart: true
	// Succeeded
}
