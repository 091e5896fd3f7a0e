package agent_test

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// This unit writes its configuration when it starts, and again when its Secret is rotated.
func ExampleTask_Changes() {
	configs := make(chan string)
	run := func(ctx context.Context, t *agent.Task[*Letter]) error {
		for letter := range t.Changes(ctx) {
			secret, err := t.Secret(ctx, "postage")
			if err != nil {
				return err
			}
			printer, err := t.Agent(ctx)
			if err != nil {
				return err
			}
			select {
			case configs <- fmt.Sprintf("to=%s printer=%s account=%s", letter.Spec.To, printer.GetName(), secret.Data["account"]):
			case <-ctx.Done():
			}
		}
		return nil
	}
	needs := func(*Letter) agent.Needs { return agent.Needs{Secrets: []string{"postage"}} }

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
	printer.Name = "lobby"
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

	secrets := client.For(plane.Client(), kind.Secret)
	secret := &corev1.Secret{StringData: map[string]string{"account": "first"}}
	secret.Namespace, secret.Name = "default", "postage"
	orExit(secrets.Create(ctx, secret))
	letter := &Letter{Spec: LetterSpec{To: "reader"}}
	letter.Namespace, letter.Name = "default", "welcome"
	orExit(client.For(plane.Client(), letters).Create(ctx, letter))
	fmt.Println(<-configs)

	orExit(secrets.Mutate(ctx, "default", "postage", func(s *corev1.Secret) error {
		s.Data["account"] = []byte("second")
		return nil
	}))
	fmt.Println(<-configs)

	// Output:
	// to=reader printer=lobby account=first
	// to=reader printer=lobby account=second
}
