package container_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/driver"
)

type LetterSpec struct {
	To string `json:"to"`
}

type Letter = kind.Object[LetterSpec, agent.UnitStatus]

var (
	letters  = kind.Must(kind.Define[LetterSpec, agent.UnitStatus]("example.com/v1", "Letter"))
	printers = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Printer")).ClusterScoped()
)

func describeLetter(l *Letter) container.Spec {
	return container.Spec{Command: []string{"echo", "Dear " + l.Spec.To + ","}}
}

// This example runs each unit as a process. With Host.Endpoint and an image, it would be a container.
func Example() {
	printLetter(container.Runner(&container.Host{}, letters, describeLetter))
	// Output: Dear reader,
}

// echoDriver is a runtime that knows one command.
type echoDriver struct{}

func (echoDriver) Start(_ context.Context, c *driver.Container) (driver.Task, error) {
	return driver.Go(func(context.Context) (int, error) {
		_, err := fmt.Fprintln(c.Stdout, c.Command[1])
		return 0, err
	}), nil
}

// The same units run on a driver of your own.
func ExampleHost() {
	host := &container.Host{Open: func(ctx context.Context, dir string) (kruntime.Runtime, error) {
		return driver.New(ctx, echoDriver{}, driver.Config{Dir: dir})
	}}
	printLetter(container.Runner(host, letters, describeLetter))
	// Output: Dear reader,
}

// A process reads an entry of the machine's cache, which a wrapper of Prepare fills.
func ExampleMount_cache() {
	host := &container.Host{}
	fill := func(_ context.Context, dir string) error {
		return os.WriteFile(filepath.Join(dir, "greeting"), []byte("Dear reader,\n"), 0o600)
	}

	runner := container.Runner(host, letters, func(*Letter) container.Spec {
		mounts := []container.Mount{{Path: "templates", Cache: "templates-v1"}}
		return container.Spec{Command: []string{"cat", "templates/greeting"}, Dir: ".", Mounts: mounts}
	})
	pullImage := runner.Prepare
	runner.Prepare = func(ctx context.Context, t *agent.Task[*Letter]) error {
		if _, err := t.Cache(ctx, "templates-v1", fill); err != nil {
			return err
		}
		return pullImage(ctx, t)
	}

	printLetter(runner)
	// Output: Dear reader,
}

// printLetter starts a control plane and an agent, creates a unit, and follows its log.
func printLetter(runner agent.Runner[*Letter]) {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	plane := orExit(controlplane.New(controlplane.Config{
		Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{letters.Kind(), printers.Kind()},
		Agents: []controlplane.Agents{{Kind: printers.Kind(), Runs: []agent.AnyUnits{agent.Units[*Letter]{Kind: letters}}}},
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
		Runners: []agent.AnyRunner{runner},
	}))
	defer a.Close()
	running.Go(func() { exitOn(a.Run(ctx)) })

	letter := &Letter{Namespace: "default", Name: "welcome", Spec: LetterSpec{To: "reader"}}
	orExit(client.For(plane.Client(), letters).Create(ctx, letter))
	output := orExit(client.For(plane.Client(), letters).Stream(ctx, "default", "welcome", "log", url.Values{"follow": {"true"}}))
	orExit(io.Copy(os.Stdout, output))
	exitOn(output.Close())
	exitOn(a.Leave(ctx))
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
