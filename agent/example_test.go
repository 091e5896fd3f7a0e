package agent_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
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

// This example runs a control plane and an agent in one process. Package cli turns the same parts into the commands
// server and agent of one binary.
func Example() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	// The control plane queues Letters, and binds each to a Printer.
	parts := app.Parts{app.Agents(printers), app.Units(letters).WithRun(printLetter)}
	plane := orExit(controlplane.New(controlplane.Config{Parts: parts, Listen: "127.0.0.1:0"}))
	running.Go(func() { exitOn(plane.Run(ctx)) })

	// A machine joins with a token, and runs the Letters that are bound to it.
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
	parts := app.Parts{app.Agents(printers), app.Units(letters).WithNeeds(needs).WithRun(run)}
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
	parts := app.Parts{app.Agents(printers), app.Units(letters).WithNeeds(needs).WithRun(run)}
	plane := orExit(controlplane.New(controlplane.Config{Parts: parts, Listen: "127.0.0.1:0"}))
	running.Go(func() { exitOn(plane.Run(ctx)) })
	printer := printers.New()
	printer.Name = "east"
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

func enroll(_ context.Context, e agent.Enrollment) (agent.Decision, error) {
	switch {
	case e.Returning: // its certificate expired while it was off
		return agent.Decision{Verdict: agent.Admit}, nil
	case e.Replaces != nil:
		return agent.Decision{Verdict: agent.Deny, Reason: "delete the old machine first"}, nil
	}
	return agent.Decision{Verdict: agent.Hold, Reason: "new machines need approval"}, nil
}

// This example holds a new machine until an operator approves it.
func ExampleEnrollment() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	parts := app.Parts{app.Agents(printers), app.Units(letters).WithRun(printLetter)}
	settings := []controlplane.Agents{{Enroll: enroll}}
	plane := orExit(controlplane.New(controlplane.Config{Parts: parts, Agents: settings, Listen: "127.0.0.1:0"}))
	running.Go(func() { exitOn(plane.Run(ctx)) })

	// The operator. Package cli has the commands "enrollment list" and "enrollment approve" for this.
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(func() {
		for range time.Tick(50 * time.Millisecond) {
			if held := orExit(plane.HeldEnrollments(ctx)); len(held) > 0 {
				fmt.Printf("%s is held: %s\n", held[0].Name, held[0].Reason)
				trusted := map[string]string{agent.ReservedLabelPrefix + "trust": "payroll"}
				exitOn(plane.DecideEnrollment(ctx, held[0].ID, agent.Decision{Verdict: agent.Admit, Labels: trusted}))
				return
			}
		}
	})

	// The machine, with a token for it alone. Join waits while it is held.
	printer := printers.New()
	printer.Name = "office"
	cfg := agent.Config{
		Servers: orExit(plane.Servers(ctx)),
		CAHash:  orExit(plane.CAHash(ctx)),
		Token:   orExit(plane.LimitedAgentToken(ctx, printers.Kind(), time.Hour, agent.TokenLimits{Name: "office", Uses: 1})),
		DataDir: dataDir,
		Object:  printer,
	}
	exitOn(parts.FillAgent(&cfg, nil))
	a := orExit(agent.Join(ctx, cfg))
	defer a.Close()
	fmt.Println("office has joined")

	// Output:
	// office is held: new machines need approval
	// office has joined
}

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
	parts := app.Parts{app.Agents(printers), app.Units(letters).WithNeeds(needs).WithRun(run)}
	plane := orExit(controlplane.New(controlplane.Config{Parts: parts, Listen: "127.0.0.1:0"}))
	running.Go(func() { exitOn(plane.Run(ctx)) })
	for _, name := range []string{"east", "west"} {
		printer := printers.New()
		printer.Name = name
		cfg := agent.Config{
			Servers: orExit(plane.Servers(ctx)),
			CAHash:  orExit(plane.CAHash(ctx)),
			Token:   orExit(plane.AgentToken(ctx, printers.Kind(), time.Hour)),
			DataDir: dataDir + "/" + name,
			Object:  printer,
		}
		exitOn(parts.FillAgent(&cfg, nil))
		a := orExit(agent.Join(ctx, cfg))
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

	parts := app.Parts{app.Agents(printers), app.Units(letters).WithNeeds(letterNeeds).WithRun(serveLetter)}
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

func acceptReceipt(_ context.Context, call kind.Call) (io.ReadCloser, error) {
	fmt.Printf("%s: %s\n", call.Object.GetName(), call.Body)
	return nil, nil
}

func sendReceipt(ctx context.Context, t *agent.Task[*Letter]) error {
	_, err := client.For(t.ClientFor("receipts"), letters).Post(ctx, t.Unit.Namespace, t.Unit.Name, "receipt", []byte("2 pages"))
	return err
}

// This unit reports a result to a custom subresource, which no other unit can call for it.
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

func orExit[T any](value T, err error) T {
	exitOn(err)
	return value
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
