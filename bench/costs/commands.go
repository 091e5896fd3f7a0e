//go:build !nojobs && !nocommands

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/container"
)

// commandBatch is the number of jobs that an agent runs before it is the other's turn, and the number whose memory is measured.
const commandBatch = 50

// AgentConfig describes an agent that runs the commands of its jobs.
type AgentConfig struct {
	Access
	Dir        string
	Containers bool
}

// StartAgent runs an agent until StopAgent is called.
func (s *Server) StartAgent(c AgentConfig, _ *struct{}) error {
	runner := agent.Runner[*job]{Kind: jobs, Run: func(ctx context.Context, t *agent.Task[*job]) error {
		return t.RunCommand(ctx, exec.Command(t.Unit.Spec.Command[0], t.Unit.Spec.Command[1:]...))
	}}
	if c.Containers {
		runner = container.Runner(&container.Host{}, jobs, func(j *job) container.Spec { return container.Spec{Command: j.Spec.Command} })
	}
	m := machines.New()
	m.Name = "machine"
	a, err := agent.Join(context.Background(), agent.Config{
		Servers: []string{c.URL}, CAHash: c.CAHash, Token: c.Token, DataDir: c.Dir,
		Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner},
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() { stopped <- errors.Join(a.Run(ctx), a.Close()) }()
	s.stopAgent = func() error {
		cancel()
		return <-stopped
	}
	return nil
}

// StopAgent stops the agent and its jobs.
func (s *Server) StopAgent(_ struct{}, _ *struct{}) error { return s.stopAgent() }

// measureCommands compares an agent that calls RunCommand with one that runs containers as processes.
func (p *plan) measureCommands(ctx context.Context, s *subject) (err error) {
	if p.jobs == 0 || p.commands == 0 {
		return nil
	}
	batch := min(p.commands, commandBatch)
	workers := []*worker{{name: "RunCommand"}, {name: "container", containers: true}}
	for _, w := range workers {
		if w.process, err = measure.Start(); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, w.process.Stop()) }()
		if err := w.join(s); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, w.leave()) }()
		if err := w.runShortJobs(ctx, min(batch, callers)); err != nil { // to warm up
			return err
		}
		if w.before, err = treeUsage(w.process.PID()); err != nil {
			return err
		}
	}
	for done := 0; done < p.commands; done += batch {
		for _, w := range workers {
			if err := w.runShortJobs(ctx, min(batch, p.commands-done)); err != nil {
				return err
			}
		}
		s.turns.pass()
	}
	var cpu [2]float64
	for i, w := range workers {
		idle, idleErr := treeUsage(w.process.PID())
		busy, err := w.holdJobs(ctx, batch)
		if err := errors.Join(idleErr, err); err != nil {
			return err
		}
		cpu[i] = float64((idle.cpu-w.before.cpu)/time.Microsecond) / float64(p.commands)
		s.figures = append(s.figures,
			figure{w.name + " job: CPU time of the agent and its children, µs", cpu[i]},
			figure{w.name + " job: their anonymous memory while it runs, kB", float64(busy.memory-idle.memory) / 1000 / float64(batch)})
	}
	s.figures = append(s.figures, figure{"container job: CPU time as a multiple of a RunCommand job", cpu[1] / cpu[0]})
	return nil
}

// worker is an agent in a process of its own, and the only one of its control plane.
type worker struct {
	name       string
	containers bool
	process    *measure.Process
	admin      *https.Client
	profiled   bool
	before     usage
}

func (w *worker) join(s *subject) (err error) {
	config := AgentConfig{Dir: filepath.Join(s.dir, w.name), Containers: w.containers}
	if err := s.process.RPC.Call("Server.OpenFleet", config.Dir+"-server", &config.Access); err != nil {
		return err
	}
	if w.admin, err = connect(config.Admin); err != nil {
		return err
	}
	if s.profile != "" {
		if err := w.call("Profile", filepath.Join(s.profile, w.name+"-job.agent.cpu")); err != nil {
			return err
		}
		w.profiled = true
	}
	return w.call("StartAgent", config)
}

func (w *worker) leave() (err error) {
	w.admin.Close()
	if w.profiled {
		err = w.call("Profile", "")
	}
	return errors.Join(err, w.call("StopAgent", struct{}{}))
}

func (w *worker) call(method string, argument any) error {
	return w.process.RPC.Call("Server."+method, argument, new(struct{}))
}

func (w *worker) create(ctx context.Context, command ...string) (*job, error) {
	j := newJob(0)
	j.Spec.Command, j.Spec.CPUs = command, 0
	return client.For(w.admin, jobs).Create(ctx, j)
}

// runShortJobs returns when n jobs have succeeded.
func (w *worker) runShortJobs(ctx context.Context, n int) error {
	return drive(n, func(int) error {
		created, err := w.create(ctx, "sh", "-c", "echo done")
		if err != nil {
			return err
		}
		return poll(ctx, 200*time.Millisecond, "the job "+created.Name+" to succeed", func() (bool, error) {
			j, err := client.For(w.admin, jobs).Get(ctx, created.Namespace, created.Name)
			if err == nil && j.Status.Phase == agent.Failed {
				err = fmt.Errorf("the job %s has failed: %s", j.Name, j.Status.Message)
			}
			return err == nil && j.Status.Phase == agent.Succeeded, err
		})
	})
}

// holdJobs starts n jobs that run until the agent stops, and returns the usage with them.
func (w *worker) holdJobs(ctx context.Context, n int) (u usage, err error) {
	for range n {
		if _, err := w.create(ctx, "sleep", "3600"); err != nil {
			return u, err
		}
	}
	err = poll(ctx, 200*time.Millisecond, "the jobs to start", func() (bool, error) {
		u, err = treeUsage(w.process.PID())
		return u.commands["sleep"] == n, err
	})
	return u, err
}
