package kubelet

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/probe"
)

// prober asks one running container how it is. It runs in one goroutine, so that one probe at a time is in flight.
type prober struct {
	kubelet   *Kubelet
	pod       *corev1.Pod
	spec      *corev1.Container
	container podstate.Container
	host      string                              // the pod's address
	first     podstate.Health                     // what was known before
	ending    func() bool                         // the pod is terminating: only its readiness still matters
	report    func(id string, h podstate.Health)  // a verdict changed
	unhealthy func(kind string, out probe.Result) // a probe failed once
	errored   func(kind string, err error)        // a probe could not be run
}

// check is one of the container's probes.
type check struct {
	kind    string
	spec    *corev1.Probe
	counter probe.Counter
	due     time.Time
}

func newCheck(kind string, spec *corev1.Probe, from time.Time) *check {
	if spec == nil {
		return nil
	}
	failure := 3
	if spec.FailureThreshold > 0 {
		failure = int(spec.FailureThreshold)
	}
	return &check{
		kind: kind, spec: spec, due: from.Add(time.Duration(spec.InitialDelaySeconds) * time.Second),
		counter: probe.Counter{Success: int(spec.SuccessThreshold), Failure: failure},
	}
}

func (c *check) period() time.Duration {
	if c.spec.PeriodSeconds > 0 {
		return time.Duration(c.spec.PeriodSeconds) * time.Second
	}
	return 10 * time.Second
}

func (c *check) timeout() time.Duration {
	return time.Duration(max(c.spec.TimeoutSeconds, 1)) * time.Second
}

// probed tells whether a container has anything to ask.
func probed(c *corev1.Container) bool {
	return c.StartupProbe != nil || c.LivenessProbe != nil || c.ReadinessProbe != nil
}

// run asks until ctx ends or the container is to be ended.
func (p *prober) run(ctx context.Context) {
	from := anchor(p.container.Started, time.Now())
	startup := newCheck("Startup", p.spec.StartupProbe, from)
	checks := []*check{newCheck("Liveness", p.spec.LivenessProbe, from), newCheck("Readiness", p.spec.ReadinessProbe, from)}
	h := p.first
	for !h.Failed {
		var next *check
		if p.ending() {
			if checks[0] = nil; !h.Started {
				return
			}
		}
		if startup != nil && !h.Started {
			next = startup
		} else {
			for _, c := range checks {
				if c != nil && (next == nil || c.due.Before(next.due)) {
					next = c
				}
			}
		}
		if next == nil {
			return
		}
		if wait := time.Until(next.due); wait > 0 && !rungroup.Sleep(ctx, wait) {
			return
		}
		if p.obsolete(next) {
			continue
		}
		asked := time.Now()
		result, err := p.ask(ctx, next)
		if ctx.Err() != nil {
			return
		}
		if p.obsolete(next) {
			continue
		}
		p.kubelet.metrics.probed(p.pod, p.spec.Name, next.kind, asked, result.OK, err)
		next.due = asked.Add(next.period())
		if err != nil {
			p.errored(next.kind, err)
			continue
		}
		if !result.OK {
			p.unhealthy(next.kind, result)
		}
		if next.counter.Add(result.OK) {
			if after := p.verdict(h, next, result.OK); after != h {
				h = after
				p.report(p.container.ID, h)
			}
		}
	}
}

// obsolete reports whether a probe has lost its purpose: a terminating container is not restarted.
func (p *prober) obsolete(c *check) bool { return c.kind != "Readiness" && p.ending() }

// verdict is the health after a probe made up its mind.
func (p *prober) verdict(h podstate.Health, c *check, ok bool) podstate.Health {
	switch {
	case c.kind == "Readiness":
		h.Ready = ok
	case c.kind == "Startup" && ok:
		h.Started = true
		h.Ready = h.Ready || p.spec.ReadinessProbe == nil
	case !ok:
		h.Failed, h.Ready = true, false
		h.Graceful = c.spec.TerminationGracePeriodSeconds
		h.Message = "failed " + map[string]string{"Startup": "startup", "Liveness": "liveness"}[c.kind] + " probe"
	}
	return h
}

// ask runs a probe once. An error means that there is no result, which counts neither as a success nor as a failure.
func (p *prober) ask(ctx context.Context, c *check) (probe.Result, error) {
	if c.spec.Exec != nil {
		command, err := probeCommand(c.spec.Exec.Command, p.spec)
		if err != nil {
			return probe.Result{Output: "exec.command: " + err.Error()}, nil
		}
		return p.kubelet.execProbe(ctx, p.container.ID, command, c.timeout())
	}
	return p.networkProbe(ctx, c), nil
}

// probeCommand expands $(NAME) to the container's variables that have a literal value.
func probeCommand(command []string, spec *corev1.Container) ([]string, error) {
	values := map[string]string{}
	for _, e := range spec.Env {
		values[e.Name] = e.Value
	}
	size := allowance{limit: maxArguments}
	return size.expandAll(command, func(name string) (string, bool) { v, ok := values[name]; return v, ok })
}

func (p *prober) networkProbe(ctx context.Context, c *check) probe.Result {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	target := probe.Target{Host: p.host, Dial: p.kubelet.config.Dial}
	var err error
	switch {
	case c.spec.HTTPGet != nil:
		var r probe.Request
		if target, r, err = httpTarget(c.spec.HTTPGet, p.spec, target); err != nil {
			return probe.Result{Output: err.Error()}
		}
		result, code := probe.HTTPStatus(ctx, target, r)
		if result.OK && code >= http.StatusMultipleChoices {
			p.kubelet.event(p.pod, corev1.EventTypeWarning, "ProbeWarning", "%s probe warning: Probe terminated redirects, Response body: %s", c.kind, result.Output)
		}
		return result
	case c.spec.TCPSocket != nil:
		if target.Port, err = portOf(c.spec.TCPSocket.Port, p.spec); err != nil {
			return probe.Result{Output: err.Error()}
		}
		if c.spec.TCPSocket.Host != "" {
			target.Host = c.spec.TCPSocket.Host
		}
		return probe.TCP(ctx, target)
	case c.spec.GRPC != nil:
		target.Port = int(c.spec.GRPC.Port)
		service := ""
		if c.spec.GRPC.Service != nil {
			service = *c.spec.GRPC.Service
		}
		return probe.GRPC(ctx, target, service)
	}
	return probe.Result{Output: "the probe names no action: want exec, httpGet, tcpSocket or grpc"}
}

// execProbe runs a command in a container. Only its exit code and its timeout are results; an error of the runtime is not.
func (k *Kubelet) execProbe(ctx context.Context, id string, command []string, timeout time.Duration) (probe.Result, error) {
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stdout, stderr, err := k.runtime.ExecSync(bounded, id, command, timeout)
	out := string(bytes.TrimSpace(append(stdout, stderr...)))
	var exit interface {
		error
		ExitStatus() int
	}
	switch {
	case err == nil:
		return probe.Result{OK: true, Output: out}, nil
	case bounded.Err() != nil || errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded:
		ping, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if _, err := k.runtime.Version(ping, "v1"); err != nil { // a frozen runtime looks like a slow command
			return probe.Result{}, fmt.Errorf("the container runtime does not respond: %w", err)
		}
		return probe.Result{Output: fmt.Sprintf("command timed out after %v", timeout)}, nil
	case errors.As(err, &exit):
		return probe.Result{Output: cmp.Or(out, err.Error())}, nil
	}
	return probe.Result{}, err
}

// httpTarget is where an HTTP action goes, for probes and hooks alike.
func httpTarget(a *corev1.HTTPGetAction, spec *corev1.Container, target probe.Target) (probe.Target, probe.Request, error) {
	port, err := portOf(a.Port, spec)
	if err != nil {
		return target, probe.Request{}, err
	}
	target.Port = port
	if a.Host != "" {
		target.Host = a.Host
	}
	header := http.Header{}
	for _, h := range a.HTTPHeaders {
		header.Add(h.Name, h.Value)
	}
	return target, probe.Request{Scheme: string(a.Scheme), Path: a.Path, Header: header}, nil
}

// portOf resolves a port that may be named.
func portOf(p intstr.IntOrString, c *corev1.Container) (int, error) {
	port := p.IntValue()
	if p.Type == intstr.String {
		for _, named := range c.Ports {
			if named.Name == p.StrVal {
				return int(named.ContainerPort), nil
			}
		}
		n, err := strconv.Atoi(p.StrVal)
		if err != nil {
			return 0, fmt.Errorf("container %s has no port named %q", c.Name, p.StrVal)
		}
		port = n
	}
	if port < 1 || port > 65535 {
		return 0, fmt.Errorf("port %d: want 1 to 65535", port)
	}
	return port, nil
}
