package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

func acceptReceipt(_ context.Context, call kind.Call) (io.ReadCloser, error) {
	if call.Unit == nil || call.Unit.GetUID() != call.Object.GetUID() {
		reason := errors.New("only the letter itself may send its receipt")
		return nil, apierrors.NewForbidden(letters.Kind().GroupResource(), call.Object.GetName(), reason)
	}
	fmt.Printf("%s: %s\n", call.Unit.GetName(), call.Body)
	return nil, nil
}

func sendReceipt(ctx context.Context, t *agent.Task[*Letter]) error {
	_, err := client.For(t.ClientFor("receipts"), letters).Post(ctx, t.Unit.Namespace, t.Unit.Name, "receipt", []byte("2 pages"))
	return err
}

// This unit reports a result to a custom subresource, whose handler knows which unit calls.
func ExampleTask_ClientFor() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	letters := letters.With(kind.Strategy{Handlers: map[string]kind.Handler{
		"receipt": {Audience: "receipts", Post: acceptReceipt},
	}})
	needs := func(*Letter) agent.Needs { return agent.Needs{Tokens: []string{"receipts"}} }
	parts := app.Parts{app.Agents(printers), app.Units(letters).WithNeeds(needs).WithRun(sendReceipt)}
	plane := orExit(controlplane.New(controlplane.Config{Parts: parts, Listen: "127.0.0.1:0"}))
	running.Go(func() { exitOn(plane.Run(ctx)) })

	printer := printers.New()
	printer.Name = "lobby"
	cfg := agent.Config{
		Servers: orExit(plane.Servers(ctx)),
		CAHash:  orExit(plane.CAHash(ctx)),
		Token:   orExit(plane.AgentToken(ctx, printers.Kind(), time.Hour)),
		DataDir: dataDir,
		Object:  printer,
	}
	exitOn(parts.FillAgent(&cfg, nil))
	a := orExit(agent.Join(ctx, cfg))
	running.Go(func() { exitOn(a.Run(ctx)) })

	letter := &Letter{Spec: LetterSpec{To: "reader"}}
	letter.Namespace, letter.Name = "default", "welcome"
	orExit(client.For(plane.Client(), letters).Create(ctx, letter))
	cache := controller.NewInformer(plane.Client(), letters, controller.InformerConfig{})
	running.Go(func() { exitOn(cache.Run(ctx)) })
	letter = orExit(cache.WaitFor(ctx, "default", "welcome", func(l *Letter, exists bool) bool { return exists && l.Status.Ended() }))
	fmt.Println(letter.Status.Phase)

	// Output:
	// welcome: 2 pages
	// Succeeded
}
