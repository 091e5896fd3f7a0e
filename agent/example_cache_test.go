package agent_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controlplane"
)

type ReplicaSpec struct {
	Weights string `json:"weights"` // a URL whose content never changes
}

type Replica = kind.Object[ReplicaSpec, agent.UnitStatus]

// download stands for the application's own code, which would also verify a checksum.
func download(_ context.Context, url, path string) error {
	fmt.Println("downloading", url)
	return os.WriteFile(path, []byte("1 2 3"), 0o600)
}

// Two units on one machine need the same weights, which are downloaded once.
func ExampleTask_Cache() {
	replicas := kind.Must(kind.Define[ReplicaSpec, agent.UnitStatus]("example.com/v1", "Replica"))
	servers := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Server")).ClusterScoped()
	loaded := make(chan string, 2)
	serve := func(ctx context.Context, path string) error {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		loaded <- string(content)
		<-ctx.Done()
		return nil
	}

	weights := func(ctx context.Context, t *agent.Task[*Replica]) (string, error) {
		return t.Cache(ctx, t.Unit.Spec.Weights, func(ctx context.Context, dir string) error {
			return download(ctx, t.Unit.Spec.Weights, filepath.Join(dir, "weights"))
		})
	}
	runner := agent.Runner[*Replica]{
		Kind: replicas,
		Prepare: func(ctx context.Context, t *agent.Task[*Replica]) error {
			_, err := weights(ctx, t)
			return err
		},
		Run: func(ctx context.Context, t *agent.Task[*Replica]) error {
			dir, err := weights(ctx, t)
			if err != nil {
				return err
			}
			return serve(ctx, filepath.Join(dir, "weights"))
		},
	}

	dataDir := orFatal(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	parts := app.Parts{app.Agents(servers), app.Units(replicas).WithRunner(runner)}
	plane := orFatal(controlplane.New(controlplane.Config{Parts: parts, Listen: "127.0.0.1:0"}))
	running.Go(func() { fatalOn(plane.Run(ctx)) })
	server := servers.New()
	server.Name = "gpu-1"
	cfg := agent.Config{
		Servers: orFatal(plane.Servers(ctx)),
		CAHash:  orFatal(plane.CAHash(ctx)),
		Token:   orFatal(plane.AgentToken(ctx, servers.Kind(), time.Hour)),
		DataDir: dataDir,
		Object:  server,
	}
	fatalOn(parts.FillAgent(&cfg, nil))
	a := orFatal(agent.Join(ctx, cfg))
	running.Go(func() { fatalOn(a.Run(ctx)) })

	for _, name := range []string{"first", "second"} {
		replica := &Replica{Spec: ReplicaSpec{Weights: "https://example.com/chat-v1"}}
		replica.Namespace, replica.Name = "default", name
		orFatal(client.For(plane.Client(), replicas).Create(ctx, replica))
		fmt.Println(name, "has loaded", <-loaded)
	}
	fatalOn(a.Leave(ctx))

	// Output:
	// downloading https://example.com/chat-v1
	// first has loaded 1 2 3
	// second has loaded 1 2 3
}

// Tenants choose their plugins, and each machine downloads a plugin once. No tenant can put other content under a digest.
func ExampleTask_SharedCache() {
	type ConnectorSpec struct {
		URL    string `json:"url"`
		SHA256 string `json:"sha256"`
	}
	type Connector = kind.Object[ConnectorSpec, agent.UnitStatus]

	run := func(ctx context.Context, t *agent.Task[*Connector]) error {
		spec := t.Unit.Spec
		dir, err := t.SharedCache(ctx, "plugin/"+spec.SHA256, func(ctx context.Context, dir string) error {
			path := filepath.Join(dir, "plugin")
			if err := download(ctx, spec.URL, path); err != nil {
				return err
			}
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			if got := fmt.Sprintf("%x", sha256.Sum256(content)); got != spec.SHA256 {
				return fmt.Errorf("%s has the digest %s, want %s", spec.URL, got, spec.SHA256)
			}
			return nil
		})
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(t.Log, "the plugin is in", dir)
		return err
	}
	_ = agent.Runner[*Connector]{Run: run} // pass it to the units' WithRunner
}

func orFatal[T any](value T, err error) T {
	fatalOn(err)
	return value
}

func fatalOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
