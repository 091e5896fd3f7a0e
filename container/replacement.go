package container

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/kubelet/probe"
)

// replaceable adds the probes to a runner, and lets its functions do without a container if their context has an agentapi.Replacement.
// That is decided inside of them, so that the application's wrappers run in both cases.
func replaceable[U kind.Instance](r agent.Runner[U], unitOf func(*agent.Task[U]) *unit) agent.Runner[U] {
	original := r
	r.Prepare = func(ctx context.Context, t *agent.Task[U]) error {
		if agentapi.ReplacementOf(ctx) != nil {
			return unitOf(t).validate()
		}
		return original.Prepare(ctx, t)
	}
	r.Run = func(ctx context.Context, t *agent.Task[U]) error { return runnerFor(ctx, original).Run(ctx, t) }
	r.Exec = func(ctx context.Context, t *agent.Task[U], e *agent.Exec) error {
		return runnerFor(ctx, original).Exec(ctx, t, e)
	}
	r.Probes = func(t *agent.Task[U]) agent.Probes {
		u := unitOf(t)
		exec := func(ctx context.Context, e *agent.Exec) error { return r.Exec(ctx, t, e) }
		return agent.Probes{
			Startup: u.Startup.replaceable(u, exec), Readiness: u.Readiness.replaceable(u, exec), Liveness: u.Liveness.replaceable(u, exec),
		}
	}
	return r
}

// runnerFor returns the runner of the context's replacement, or else the original.
func runnerFor[U kind.Instance](ctx context.Context, original agent.Runner[U]) agent.Runner[U] {
	if replacement := agentapi.ReplacementOf(ctx); replacement != nil {
		return replacement.Runner.(agent.Runner[U])
	}
	return original
}

// replaceable is forAgent for a container that may be replaced.
func (p *Probe) replaceable(u *unit, exec func(context.Context, *agent.Exec) error) agent.Probe {
	out := p.forAgent()
	if out.Check == nil {
		return out
	}
	out.Check = func(ctx context.Context) error {
		switch replacement := agentapi.ReplacementOf(ctx); {
		case replacement == nil:
			return p.check(ctx)
		case len(p.Command) > 0:
			return exec(ctx, &agent.Exec{Command: p.Command, Stdin: &bytes.Reader{}, Stdout: io.Discard, Stderr: io.Discard})
		default:
			return p.checkReplacement(ctx, u, replacement)
		}
	}
	return out
}

// checkReplacement probes the listener of Task.Listen that stands for the container's port.
func (p *Probe) checkReplacement(ctx context.Context, u *unit, replacement *agentapi.Replacement) error {
	for _, port := range unitstatus.Extended(&u.status).Ports {
		if port.UDP {
			continue
		}
		if p.Port == u.ownPort(port.Name) || p.Port == u.status.Port(port.Name) {
			dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
				return replacement.Dial(ctx, "tcp", u.status.Address(port.Name))
			}
			return p.checkTarget(ctx, probe.Target{Host: loopback, Port: p.Port, Dial: dial})
		}
	}
	return fmt.Errorf("the replacement of a container cannot listen on port %d: name it in Needs.Ports and Spec.Ports", p.Port)
}
