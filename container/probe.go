package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/kubelet/probe"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

const (
	maxProbeOutput  = 512      // how much of a failed command's output its error includes
	maxMaskedOutput = 64 << 10 // with more, the error has only the size
)

// minProbePeriod limits the work of the agent and the runtime, which does not count against the container's limits.
const minProbePeriod = 100 * time.Millisecond

const loopback = "127.0.0.1"

// forAgent returns the probe as the agent performs it.
func (p *Probe) forAgent() agent.Probe {
	out := agent.Probe{Period: p.Period, Timeout: p.Timeout, Failures: p.Failures}
	if p.Period > 0 {
		out.Period = max(p.Period, minProbePeriod)
	}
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
	return p.checkTarget(ctx, r.target(p.Port))
}

func (p *Probe) checkTarget(ctx context.Context, target probe.Target) error {
	var result probe.Result
	if p.Path == "" {
		result = probe.TCP(ctx, target)
	} else {
		result = probe.HTTP(ctx, target, probe.Request{Path: p.Path, NoRedirects: true})
	}
	if !result.OK {
		return errors.New(result.Output)
	}
	return nil
}

// target returns a port wherever the container listens. Its Host is only for the header.
func (r *run) target(port int) probe.Target {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return r.handle.Dial(ctx, r.ownNetwork(), uint16(port))
	}
	return probe.Target{Host: cmp.Or(r.state.Address, loopback), Port: port, Dial: dial}
}

func (r *run) checkCommand(ctx context.Context, command []string) error {
	stdout, stderr, err := r.execSync(ctx, command)
	if exit, ok := errors.AsType[*kruntime.ExitError](err); ok {
		if len(stdout)+len(stderr) > maxMaskedOutput { // a cut could leave a part of a secret unmasked
			return &exitError{code: exit.Code, detail: fmt.Sprintf("%d bytes of output", len(stdout)+len(stderr))}
		}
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
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for _, port := range []int{r.Startup.Port, r.Readiness.Port, r.Liveness.Port} {
		if port != 0 && r.state.Address == "" && probe.TCP(ctx, r.target(port)).OK {
			return fmt.Errorf("another process on the machine listens on port %d, which the container is to be probed at: "+
				"use another port or agent, or maxSurge 0 in a set", port)
		}
	}
	return nil
}
