package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/kubelet/probe"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// maxProbeOutput is how much of a failed command's output its error has.
const maxProbeOutput = 512

const loopback = "127.0.0.1"

// forAgent returns the probe as the agent performs it.
func (p *Probe) forAgent() agent.Probe {
	out := agent.Probe{Period: p.Period, Timeout: p.Timeout, Failures: p.Failures}
	if len(p.Command) > 0 || p.Port != 0 {
		out.Check = p.check
	}
	return out
}

func (p *Probe) check(ctx context.Context) error {
	r, err := startedRun(ctx)
	if err != nil {
		return err
	}
	if len(p.Command) > 0 {
		return r.checkCommand(ctx, p.Command)
	}
	target := probe.Target{Host: cmp.Or(r.state.Address, loopback), Port: p.Port}
	var result probe.Result
	if p.Path == "" {
		result = probe.TCP(ctx, target)
	} else {
		result = probe.HTTP(ctx, target, probe.Request{Path: p.Path})
	}
	if !result.OK {
		return errors.New(result.Output)
	}
	return nil
}

func (r *run) checkCommand(ctx context.Context, command []string) error {
	deadline, _ := ctx.Deadline()
	timeout := max(time.Until(deadline).Round(time.Second), time.Second) // so that the runtime kills a command that hangs
	stdout, stderr, err := r.rt.ExecSync(ctx, r.containerID, command, timeout)
	if exit, ok := errors.AsType[*kruntime.ExitError](err); ok {
		text := r.handle.Masked(strings.TrimSpace(string(stdout) + string(stderr)))
		return &exitError{code: exit.Code, detail: strings.ToValidUTF8(text[:min(len(text), maxProbeOutput)], "")}
	}
	if err != nil && (unavailable(err) || r.checkHealth(context.WithoutCancel(ctx)) != nil) {
		return fmt.Errorf("%w: %w", agentapi.ErrInconclusive, err)
	}
	return err
}

// checkPorts returns an error if another process would answer the probes of a container that has not started. A broken template would
// otherwise be ready because of the unit that it replaces.
func (r *run) checkPorts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, port := range []int{r.Startup.Port, r.Readiness.Port, r.Liveness.Port} {
		if port != 0 && r.state.Address == "" && probe.TCP(ctx, probe.Target{Host: loopback, Port: port}).OK {
			return fmt.Errorf("another process on the machine listens on port %d, which the container is to be probed at: "+
				"use another port or agent, or maxSurge 0 in a set", port)
		}
	}
	return nil
}
