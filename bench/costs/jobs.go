//go:build !nojobs

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

const agents = 20

type (
	machine = kind.Object[struct{}, struct{}]
	job     = kind.Object[jobSpec, agent.UnitStatus]
)

type jobSpec struct {
	Repository string            `json:"repository"`
	Commit     string            `json:"commit"`
	Command    []string          `json:"command"`
	Env        map[string]string `json:"env"`
	CPUs       int64             `json:"cpus"`
	Lines      int               `json:"lines,omitempty"` // of output
}

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("bench.keelson.dev/v1", "Machine")).ClusterScoped()
	jobs     = kind.Must(kind.Define[jobSpec, agent.UnitStatus]("bench.keelson.dev/v1", "Job"))
)

func newJob(lines int) *job {
	j := jobs.New()
	j.Namespace, j.Name = metav1.NamespaceDefault, "build-"+strings.ToLower(rand.Text())
	j.Labels = map[string]string{"project": "shop", "branch": "main"}
	j.Spec = jobSpec{
		Repository: "https://git.example.com/platform/shop.git", Commit: rand.Text() + rand.Text(), CPUs: 1, Lines: lines,
		Command: []string{"sh", "-c", "make generate && go test -count=1 -timeout=10m ./internal/checkout/... ./internal/catalog/..."},
		Env:     map[string]string{"CI": "true", "GOFLAGS": "-mod=readonly", "CACHE": "/var/cache/build", "TRACE_ID": rand.Text()},
	}
	return j
}

// OpenFleet starts a control plane for agents in a directory.
func (s *Server) OpenFleet(dir string, out *Access) error {
	offer := func(*machine) agent.Offer { return agent.Offer{Resources: agent.Resources{"cpu": 4}} }
	needs := func(j *job) agent.Needs { return agent.Needs{Resources: agent.Resources{"cpu": j.Spec.CPUs}} }
	plane, err := controlplane.New(controlplane.Config{
		DataDir: dir, Listen: freePort, Kinds: []*kind.Kind{machines.Kind(), jobs.Kind()},
		Agents: []controlplane.Agents{{
			Kind: machines.Kind(), Offer: agent.Offers(offer), Runs: []agent.AnyUnits{agent.Units[*job]{Kind: jobs, Needs: needs}},
		}},
	})
	if err != nil {
		return err
	}
	background(plane.Run)
	ctx := context.Background()
	if err := plane.Ready(ctx); err != nil {
		return err
	}
	var errs [3]error
	s.client, out.URL = plane.Client(), plane.URL()
	out.CAHash, errs[0] = plane.CAHash(ctx)
	out.Token, errs[1] = plane.AgentToken(ctx, machines.Kind(), time.Hour)
	out.Admin, errs[2] = plane.Kubeconfig(ctx)
	return errors.Join(errs[:]...)
}

func (p *plan) measureJobs(ctx context.Context, s *subject) error {
	if p.jobs == 0 {
		return nil
	}
	access, err := s.open("OpenFleet")
	if err != nil {
		return err
	}
	f := &fleet{}
	ctx, cancel := context.WithCancel(ctx)
	defer f.running.Wait()
	defer cancel()
	if err := drive(agents, func(i int) error { return f.join(ctx, access, s.dir, fmt.Sprint("machine-", i)) }); err != nil {
		return err
	}
	if f.admin, err = connect(access.Admin); err != nil {
		return err
	}
	defer f.admin.Close()
	if err := drive(min(p.jobs, 100), func(int) error { return f.submit(ctx, 1) }); err != nil { // to warm up
		return err
	}
	return errors.Join(
		s.series("job without output", p.jobs, func(int) error { return f.submit(ctx, 0) }),
		s.series("job with output", p.jobs, func(int) error { return f.submit(ctx, 32) }))
}

// fleet is the agents and the client of a control plane.
type fleet struct {
	admin   *https.Client
	running sync.WaitGroup
	done    sync.Map // by the name of a job, a channel that is closed when it has run
}

func (f *fleet) join(ctx context.Context, access Access, dir, name string) error {
	m := machines.New()
	m.Name = name
	a, err := agent.Join(ctx, agent.Config{
		Servers: []string{access.URL}, CAHash: access.CAHash, Token: access.Token, DataDir: filepath.Join(dir, name),
		Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{agent.Runner[*job]{Kind: jobs, Run: f.run}},
	})
	if err == nil {
		f.running.Go(func() { _ = errors.Join(a.Run(ctx), a.Close()) }) // a job that does not run fails the series
	}
	return err
}

func (f *fleet) run(_ context.Context, t *agent.Task[*job]) error {
	for line := range t.Unit.Spec.Lines {
		_, _ = fmt.Fprintf(t.Log, "ok  example.com/shop/internal/%s %d.0s\n", rand.Text(), line) // a log accepts every write
	}
	if done, ok := f.done.LoadAndDelete(t.Unit.Name); ok {
		close(done.(chan struct{}))
	}
	return nil
}

// submit creates a job and waits until it has run. It does not ask the control plane, which would add to the cost.
func (f *fleet) submit(ctx context.Context, lines int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	j, done := newJob(lines), make(chan struct{})
	f.done.Store(j.Name, done)
	if _, err := client.For(f.admin, jobs).Create(ctx, j); err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the job %s has not run: %w", j.Name, ctx.Err())
	}
}
