package app_test

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os/exec"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
)

// This is the complete main function of an orchestrator, whose binary has the commands server, agent, apply, get, logs and more.
func Example() {
	type JobSpec struct {
		Script string `json:"script" minLength:"1"`
	}
	type Job = kind.Object[JobSpec, agent.UnitStatus]
	jobs := kind.Must(kind.Define[JobSpec, agent.UnitStatus]("example.com/v1", "Job"))
	workers := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Worker")).ClusterScoped()
	run := func(ctx context.Context, t *agent.Task[*Job]) error {
		return t.RunCommand(ctx, exec.Command("sh", "-c", t.Unit.Spec.Script))
	}

	cli.Run(app.Agents(workers), app.Units(jobs).WithRun(run))
}

// The server applies a kind's struct tags, and writes a role from it.
func ExampleRole() {
	type NoteSpec struct {
		Text string `json:"text" maxLength:"5"`
	}
	notes := kind.Must(kind.Define[NoteSpec, struct{}]("example.com/v1", "Note"))
	cp, err := controlplane.New(controlplane.Config{Parts: app.Parts{notes, app.Role("author").CanEdit(notes).ForUsers("ann")}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- cp.Run(ctx) }()

	note := notes.New()
	note.Namespace, note.Name, note.Spec.Text = "default", "first", "too long"
	_, err = client.For(cp.ClientFor(authn.User{Name: "ann"}), notes).Create(ctx, note)
	fmt.Println(err)
	stop()
	fmt.Println(<-stopped)
	// Output:
	// Note.example.com "first" is invalid: spec.text: Too long: may not be more than 5 bytes
	// <nil>
}

// The user can read one Secret, and no other.
func ExampleSubset() {
	signer := app.Role("signer").CanReadSubset(kind.Secret, app.Subset{Namespace: "default", Names: []string{"key"}}).ForUsers("ann")
	cp, err := controlplane.New(controlplane.Config{Parts: app.Parts{signer}, APIs: []string{"secrets"}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- cp.Run(ctx) }()

	for _, name := range []string{"key", "other"} {
		_, err = client.For(cp.ClientFor(authn.User{Name: "ann"}), kind.Secret).Get(ctx, "default", name)
		fmt.Println(name, apierrors.ReasonForError(err))
	}
	stop()
	fmt.Println(<-stopped)
	// Output:
	// key NotFound
	// other Forbidden
	// <nil>
}

// An agent with a main of its own gets its configuration and its flags from the parts, and then calls agent.Join.
func ExampleParts_FillAgent() {
	type WorkerStatus struct {
		CPUs int64 `json:"cpus"`
	}
	type Worker = kind.Object[struct{}, WorkerStatus]
	workers := kind.Must(kind.Define[struct{}, WorkerStatus]("example.com/v1", "Worker")).ClusterScoped()
	parts := app.Parts{app.Agents(workers).WithFlags(func(f *flag.FlagSet, w *Worker) {
		f.Int64Var(&w.Status.CPUs, "cpus", 4, "how many CPUs this machine offers")
	})}

	worker, flags := workers.New(), flag.NewFlagSet("agent", flag.ContinueOnError)
	cfg := agent.Config{Object: worker}
	if err := parts.FillAgent(&cfg, flags); err != nil {
		log.Fatal(err)
	}
	if err := flags.Parse([]string{"--cpus=16"}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(cfg.Kind, worker.Status.CPUs)
	// Output: workers.example.com 16
}
