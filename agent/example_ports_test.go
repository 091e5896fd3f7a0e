package agent_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

func letterNeeds(*Letter) agent.Needs {
	return agent.Needs{Ports: []agent.Port{{Name: "http"}}}
}

func serveLetter(_ context.Context, t *agent.Task[*Letter]) error {
	l, err := t.Listen("http")
	if err != nil {
		return err
	}
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "Dear %s,\n", t.Unit.Spec.To)
	}))
}

// This example serves HTTP from a unit, and sends it a request through the connection that its agent has opened to the control plane.
func ExampleTask_Listen() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	units := agent.Units[*Letter]{Kind: letters, Needs: letterNeeds}
	plane := orExit(controlplane.New(controlplane.Config{
		Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{letters.Kind(), printers.Kind()},
		Agents: []controlplane.Agents{{Kind: printers.Kind(), Runs: []agent.AnyUnits{units}}},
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
		Runners: []agent.AnyRunner{agent.Runner[*Letter]{Kind: letters, Run: serveLetter}},
	}))
	defer a.Close()
	running.Go(func() { exitOn(a.Run(ctx)) })

	c := plane.Client()
	letter := &Letter{Spec: LetterSpec{To: "reader"}}
	letter.Namespace, letter.Name = "default", "welcome"
	orExit(client.For(c, letters).Create(ctx, letter))
	cache := controller.NewInformer(c, letters, controller.InformerConfig{})
	running.Go(func() { exitOn(cache.Run(ctx)) })
	orExit(cache.WaitFor(ctx, "default", "welcome", func(l *Letter, exists bool) bool { return exists && l.Status.Available() }))

	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return client.For(c, letters).Dial(ctx, "default", "welcome", "http")
	}}
	defer transport.CloseIdleConnections()
	response, err := (&http.Client{Transport: transport}).Get("http://welcome/")
	exitOn(err)
	defer response.Body.Close()
	orExit(io.Copy(os.Stdout, response.Body))
	exitOn(a.Leave(ctx))

	// Output: Dear reader,
}
