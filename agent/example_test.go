package agent_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

type LetterSpec struct {
	To string `json:"to"`
}

type Letter = kind.Object[LetterSpec, agent.UnitStatus]

var (
	letters  = kind.Must(kind.Define[LetterSpec, agent.UnitStatus]("example.com/v1", "Letter"))
	printers = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Printer")).ClusterScoped()
)

// printLetter runs one unit, on the machine that it was placed on.
func printLetter(_ context.Context, t *agent.Task[*Letter]) error {
	fmt.Printf("Dear %s,\n", t.Unit.Spec.To)
	return nil
}

// This example runs a control plane and an agent in one process. Package cli turns the same two configurations into the commands
// server and agent of one binary.
func Example() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	// The control plane queues Letters, and binds each to a Printer.
	plane := orExit(controlplane.New(controlplane.Config{
		Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{letters.Kind(), printers.Kind()},
		Agents: []controlplane.Agents{{Kind: printers.Kind(), Runs: []agent.AnyUnits{agent.Units[*Letter]{Kind: letters}}}},
	}))
	running.Go(func() { exitOn(plane.Run(ctx)) })

	// A machine joins with a token, and runs the Letters that are bound to it.
	printer := printers.New()
	printer.Name = "lobby"
	a := orExit(agent.Join(ctx, agent.Config{
		Servers: orExit(plane.Servers(ctx)),
		CAHash:  orExit(plane.CAHash(ctx)),
		Token:   orExit(plane.AgentToken(ctx, printers.Kind(), time.Hour)),
		DataDir: dataDir,
		Kind:    printers.Kind(),
		Object:  printer,
		Runners: []agent.AnyRunner{agent.Runner[*Letter]{Kind: letters, Run: printLetter}},
	}))
	running.Go(func() { exitOn(a.Run(ctx)) })

	// A client creates a Letter, and waits until it has ended.
	letter := &Letter{Spec: LetterSpec{To: "reader"}}
	letter.Namespace, letter.Name = "default", "welcome"
	orExit(client.For(plane.Client(), letters).Create(ctx, letter))
	cache := controller.NewInformer(plane.Client(), letters, controller.InformerConfig{})
	running.Go(func() { exitOn(cache.Run(ctx)) })
	letter = orExit(cache.WaitFor(ctx, "default", "welcome", func(l *Letter, exists bool) bool { return exists && l.Status.Ended() }))
	fmt.Println(letter.Status.Phase, "on", letter.Status.Agent)

	// Output:
	// Dear reader,
	// Succeeded on lobby
}

func orExit[T any](value T, err error) T {
	exitOn(err)
	return value
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
