package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/runtime/process"
)

// The range of Limits.MilliCPU. The kernel's smallest quota is 1 ms in a period of 100 ms.
const (
	minMilliCPU = 10
	maxMilliCPU = 1 << 24
)

// minMemoryBytes is about the memory that the kernel needs to execute a small process.
const minMemoryBytes = 1 << 20

// validate returns the errors in a Spec that apply on any runtime.
func (s *Spec) validate() error {
	var problems []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	check(s.Image != "" || len(s.Command) > 0, "the container has neither an image nor a command")
	check(s.Dir == "" || path.IsAbs(s.Dir) || filepath.IsLocal(s.Dir), "the working directory %q leaves the unit's directory", s.Dir)
	_, _, err := parseUser(s.User)
	check(err == nil, "the user is %q, want a numeric UID or UID:GID", s.User)
	for name, value := range s.Env {
		check(isVariable(name, value), "the environment variable %q needs a name without =, and UTF-8 without a zero byte", name)
	}
	l := s.Limits
	check(l.MilliCPU == 0 || (l.MilliCPU >= minMilliCPU && l.MilliCPU <= maxMilliCPU),
		"the CPU limit is %d thousandths, want %d to %d, or 0 for none", l.MilliCPU, minMilliCPU, maxMilliCPU)
	check(l.MemoryBytes >= 0 && l.Processes >= 0, "the limits are %d bytes and %d processes, want positive numbers, or 0 for none",
		l.MemoryBytes, l.Processes)
	check(s.Network == "" || s.Network == HostNetwork || s.Network.requiresOwn(),
		"the network is %q, want Isolated, Host, Own or none", s.Network)
	check(len(s.Egress) == 0 || s.Network == IsolatedNetwork, "the container has Egress, which needs the network Isolated")
	for _, text := range s.Egress {
		_, ok := sandbox.ParseDestination(text)
		check(ok, "the container has the egress %q, want a CIDR, an IP address, or an IP address and a port", text)
	}
	for name, address := range s.Hosts {
		check(len(validation.IsDNS1123Subdomain(name)) == 0 && net.ParseIP(address) != nil,
			"the container has the host %q at %q, want a DNS name in lowercase and an IP address", name, address)
	}
	check(len(s.Hosts) == 0 || !s.mountsOver(hostsPath), "the container has both Hosts and a mount over %s", hostsPath)
	if size := s.SharedMemoryBytes; size != 0 {
		check(size >= minMemoryBytes, "the size of %s is %s", sharedMemoryPath, tooLittleMemory(size))
		check(!s.mountsOver(sharedMemoryPath), "the container has both SharedMemoryBytes and a mount over %s", sharedMemoryPath)
	}
	if _, known := stopSignals()[s.StopSignal]; s.StopSignal != "" {
		check(known, "the stop signal is %q, want one of %s", s.StopSignal, slices.Sorted(maps.Keys(stopSignals())))
	}
	for _, device := range s.Devices {
		check(path.IsAbs(device) || strings.Contains(device, "="), "the device %q is neither an absolute path nor a CDI name", device)
	}
	taken := map[string]bool{}
	checkPath := func(at string) {
		check(path.IsAbs(at) && path.Clean(at) != "/", "a mount or Secret is at %q, want an absolute path other than /", at)
		check(!taken[path.Clean(at)], "two mounts or Secrets are at %s", at)
		taken[path.Clean(at)] = true
	}
	for _, m := range s.Mounts {
		if m.isLasting() && !path.IsAbs(m.Path) {
			check(filepath.IsLocal(m.Path) && path.Clean(m.Path) != ".", "the mount at %q is not below the unit's directory", m.Path)
			check(!path.IsAbs(s.Dir) && (s.Dir != "" || s.Image == ""), "the mount at %s needs a relative working directory", m.Path)
			m.Path = path.Join(unitPath, m.Path)
		}
		checkPath(m.Path)
		check(!m.Data || m.HostPath == "", "the mount at %s has both Data and HostPath", m.Path)
		hasSource := m.Data || m.Dir != "" || m.HostPath != ""
		check(m.Cache == "" || !hasSource, "the mount at %s has Cache, which excludes Dir, Data and HostPath", m.Path)
		check(m.Cache != "" || !m.SharedCache, "the mount at %s has SharedCache, which needs a key in Cache", m.Path)
		check(m.Dir == "" || filepath.IsLocal(m.Dir), "the mount of %q leaves the unit's directory", m.Dir)
		check(m.HostPath == "" || (m.Dir == "" && filepath.IsAbs(m.HostPath)), "the mount at %s needs Dir or an absolute HostPath", m.Path)
	}
	for _, secret := range s.Secrets {
		check(secret.Name != "", "a Secret of the container has no name")
		names := map[string]bool{}
		for key, name := range secret.Keys {
			name = cmp.Or(name, key)
			check(!names[name], "two keys of the Secret %s have the name %s", secret.Name, name)
			names[name] = true
		}
		if secret.Path != "" {
			checkPath(secret.Path)
		}
	}
	problems = append(problems, s.Startup.validate("startup"), s.Readiness.validate("readiness"), s.Liveness.validate("liveness"))
	return errors.Join(problems...)
}

func (p *Probe) validate(name string) error {
	invalidPort := p.Port < 0 || p.Port > math.MaxUint16 || (p.Port == 0 && p.Path != "")
	switch {
	case len(p.Command) > 0 && (p.Port != 0 || p.Path != ""):
		return fmt.Errorf("the %s probe has a command and a port or path, want only one check", name)
	case invalidPort:
		return fmt.Errorf("the %s probe has the port %d, want 1 to 65535", name, p.Port)
	case p.Path != "" && p.Path[0] != '/':
		return fmt.Errorf("the %s probe has the path %q, want one that begins with /", name, p.Path)
	}
	return nil
}

// tooLittleMemory describes a size below minMemoryBytes, and guesses what was meant.
func tooLittleMemory(bytes int64) string {
	problem := fmt.Sprintf("%d bytes, want at least 1Mi", bytes)
	switch {
	case bytes < 0:
		return problem
	case bytes < 16: // a quantity is rounded up
		return problem + ": write a quantity such as 512Mi or 2Gi, since 512m means 0.512 bytes"
	case bytes < 100_000:
		return fmt.Sprintf("%s: did you mean %dMi?", problem, bytes)
	}
	return fmt.Sprintf("%s: did you mean %dKi?", problem, bytes)
}

// suspicion returns a suffix for the message of a failed start, whose own text is obscure if runc has run into a limit.
func (l Limits) suspicion() string {
	tight := (l.MemoryBytes > 0 && l.MemoryBytes < 6<<20) || (l.Processes > 0 && l.Processes < 10)
	if tight {
		return " (a runtime can need limits of 6Mi and 10 processes to start a container)"
	}
	return ""
}

func isVariable(name, value string) bool {
	return name != "" && !strings.ContainsAny(name, "=\x00") && !strings.Contains(value, "\x00") && utf8.ValidString(name+value)
}

// parseUser returns nil for the parts that Spec.User omits.
func parseUser(user string) (uid, gid *runtimeapi.Int64Value, err error) {
	if user == "" {
		return nil, nil, nil
	}
	var ids [2]*runtimeapi.Int64Value
	for i, text := range strings.SplitN(user, ":", 2) {
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return nil, nil, err
		}
		ids[i] = &runtimeapi.Int64Value{Value: int64(id)}
	}
	return ids[0], ids[1], nil
}

// check returns an error if the runtime cannot provide something that a unit needs.
func (e *engine) check(ctx context.Context, s *Spec, policy agent.Policy) error {
	if err := s.validate(); err != nil {
		return err
	}
	processes := e.runsProcesses()
	uid, gid, _ := parseUser(s.User)
	otherUser := (uid != nil && uid.Value != int64(os.Geteuid())) || (gid != nil && gid.Value != int64(os.Getegid()))
	stopsWithAgent := e.can.Tethers && !s.Outlives
	belowMinMemory := s.Limits.MemoryBytes > 0 && s.Limits.MemoryBytes < minMemoryBytes
	switch {
	case s.Image == "" && e.can.Images:
		return errors.New("the container has no image, which this runtime requires")
	case s.Image != "" && e.host.Endpoint == "" && e.host.Open == nil:
		return fmt.Errorf("the image %s needs a container runtime, but this agent runs units as processes", s.Image)
	case s.PullAlways && !e.can.Images:
		return errors.New("the container has PullAlways, but this runtime pulls no images")
	case policy.ReportsReady && len(s.Readiness.Command) == 0 && s.Readiness.Port == 0:
		return errors.New("a container cannot report its readiness itself: replace Policy.ReportsReady with a Readiness probe")
	case s.Limits != Limits{} && !e.can.EnforcesLimits:
		return errors.New("the container has limits, which this runtime does not enforce")
	case (processes || e.can.Images) && belowMinMemory:
		return errors.New("the memory limit is " + tooLittleMemory(s.Limits.MemoryBytes))
	case processes && s.SharedMemoryBytes > 0 && s.SharedMemoryBytes > sandbox.MachineSharedMemory():
		return fmt.Errorf("the container needs %d bytes in %s, but processes share the machine's, which has %d",
			s.SharedMemoryBytes, sharedMemoryPath, sandbox.MachineSharedMemory())
	case s.Outlives && !e.can.Outlives:
		return errors.New("the container cannot outlive the agent on this runtime: processes need process.Main, and a driver needs Recover")
	case policy.OnLost == agent.Exclusive && policy.MaxStarts != 1 && !stopsWithAgent:
		return errors.New("nothing would stop the container if the agent crashed, so an Exclusive unit needs Policy.MaxStarts 1")
	case s.Network.requiresOwn() && !e.can.SandboxNetwork:
		return errors.New("the container needs a network of its own, which this runtime does not have")
	case processes && otherUser && os.Geteuid() != 0:
		return fmt.Errorf("the user %s needs an agent that runs as root", s.User)
	case slices.ContainsFunc(s.Devices, isCDI) && (processes || e.ignoresCDI(ctx)):
		return errors.New("the container has CDI devices, which need containerd 1.7 with enable_cdi, or a later runtime")
	}
	return nil
}

func (e *engine) runsProcesses() bool {
	_, ok := e.rt.(*process.Runtime)
	return ok
}

// simulated reports whether the runtime is that of package runtimetest, whose containers have neither packets nor files.
func (e *engine) simulated(ctx context.Context) bool {
	version, err := e.rt.Version(ctx, "v1")
	return err == nil && version.RuntimeName == "fake"
}

func isCDI(device string) bool { return !path.IsAbs(device) }

// ignoresCDI reports whether the runtime is known to accept CDI devices without providing them.
func (e *engine) ignoresCDI(ctx context.Context) bool {
	version, err := e.rt.Version(ctx, "v1")
	if err != nil || version.RuntimeName != "containerd" || !strings.HasPrefix(strings.TrimPrefix(version.RuntimeVersion, "v"), "1.") {
		return false
	}
	state, err := e.rt.Status(ctx, true)
	return err == nil && !strings.Contains(state.Info["config"], `"enableCDI":true`)
}
