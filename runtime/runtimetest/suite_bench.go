package runtimetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// Programs that the suite runs.
func forever() Behavior           { return Behavior{} }
func exiting(code int32) Behavior { return Behavior{Exits: true, Code: code} }

// bench is a test with its runtime. Each check names the call or value that it checks, so that a failure is clear without this source.
type bench struct {
	*testing.T
	suite Suite
	ctx   context.Context
	rt    kruntime.Runtime
	logs  string
}

func (b *bench) ok(call string, err error) {
	b.Helper()
	if err != nil {
		b.Fatalf("%s must succeed, but failed: %v", call, err)
	}
}

func (b *bench) code(call string, want codes.Code, err error) {
	b.Helper()
	if status.Code(err) != want {
		b.Fatalf("%s must fail with the gRPC code %s, but returned %s: %v", call, want, status.Code(err), err)
	}
}

func (b *bench) exitCode(call string, want int, err error) {
	b.Helper()
	var exit *kruntime.ExitError
	if !errors.As(err, &exit) || exit.Code != want {
		b.Fatalf("%s must return a *runtime.ExitError with code %d, but returned: %v", call, want, err)
	}
}

func (b *bench) equal(what string, want, got any) {
	b.Helper()
	if w, g := fmt.Sprint(want), fmt.Sprint(got); w != g {
		b.Fatalf("%s must be %q, but is %q", what, w, g)
	}
}

func (b *bench) holds(rule string, holds bool) {
	b.Helper()
	if !holds {
		b.Fatal(rule)
	}
}

func (b *bench) podConfig(name string) *runtimeapi.PodSandboxConfig {
	return &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{Name: name, Namespace: "suite", Uid: "uid-" + name, Attempt: 1},
		Hostname: name, LogDirectory: filepath.Join(b.logs, name),
		Labels: map[string]string{"app": name, "suite": "yes"}, Annotations: map[string]string{"note": "kept"},
	}
}

// pod runs the sandbox "one", which is removed at the end.
func (b *bench) pod() string {
	b.Helper()
	return b.run(b.podConfig("one"))
}

func (b *bench) run(config *runtimeapi.PodSandboxConfig) string {
	b.Helper()
	id, err := b.rt.RunPodSandbox(b.ctx, config, "")
	b.ok("RunPodSandbox", err)
	b.Cleanup(func() { b.remove(id) })
	return id
}

func (b *bench) remove(sandbox string) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := b.rt.RemovePodSandbox(ctx, sandbox); err != nil {
		b.Errorf("RemovePodSandbox at the end of the test must succeed, but failed: %v", err)
	}
}

func (b *bench) sandboxStatus(id string) *runtimeapi.PodSandboxStatus {
	b.Helper()
	response, err := b.rt.PodSandboxStatus(b.ctx, id, false)
	b.ok("PodSandboxStatus", err)
	return response.GetStatus()
}

func (b *bench) sandboxes(filter *runtimeapi.PodSandboxFilter) []*runtimeapi.PodSandbox {
	b.Helper()
	list, err := b.rt.ListPodSandbox(b.ctx, filter)
	b.ok("ListPodSandbox", err)
	return list
}

func (b *bench) containers(filter *runtimeapi.ContainerFilter) []*runtimeapi.Container {
	b.Helper()
	list, err := b.rt.ListContainers(b.ctx, filter)
	b.ok("ListContainers", err)
	return list
}

func (b *bench) command(program Behavior) []string {
	_, command := b.suite.Program(program)
	return command
}

func (b *bench) containerConfig(name string, program Behavior) *runtimeapi.ContainerConfig {
	image, command := b.suite.Program(program)
	return &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: name}, Image: &runtimeapi.ImageSpec{Image: image},
		Command: command, LogPath: name + ".log", Labels: map[string]string{"container": name}, Annotations: map[string]string{"note": "kept"},
	}
}

func (b *bench) tryCreate(sandbox string, config *runtimeapi.ContainerConfig) error {
	_, err := b.rt.CreateContainer(b.ctx, sandbox, config, b.podConfig("one"))
	return err
}

func (b *bench) create(sandbox, name string, program Behavior) string {
	b.Helper()
	id, err := b.rt.CreateContainer(b.ctx, sandbox, b.containerConfig(name, program), b.podConfig("one"))
	b.ok(fmt.Sprintf("CreateContainer with the command %q", b.command(program)), err)
	return id
}

func (b *bench) start(sandbox, name string, program Behavior) string {
	b.Helper()
	id := b.create(sandbox, name, program)
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel() // it limits the start, not the container
	b.ok(fmt.Sprintf("StartContainer with the command %q", b.command(program)), b.rt.StartContainer(ctx, id))
	return id
}

// startAndWait starts a container and waits until its program has printed, and so has set up its signal handling.
func (b *bench) startAndWait(sandbox, name string, program Behavior) string {
	b.Helper()
	program.Stdout = "ready\n"
	id := b.start(sandbox, name, program)
	if !b.suite.Logs {
		return id
	}
	tick := time.NewTicker(5 * time.Millisecond) // a log has no events
	defer tick.Stop()
	for {
		content, _ := os.ReadFile(b.logPath(name))
		if strings.Contains(string(content), " F ready\n") {
			return id
		}
		select {
		case <-tick.C:
		case <-b.ctx.Done():
			b.Fatalf(`the log of the command %q must get the line "TIME stdout F ready", but has %q`, b.command(program), content)
		}
	}
}

func (b *bench) logPath(container string) string {
	return filepath.Join(b.logs, "one", container+".log")
}

func (b *bench) status(container string) *runtimeapi.ContainerStatus {
	b.Helper()
	response, err := b.rt.ContainerStatus(b.ctx, container, false)
	b.ok("ContainerStatus", err)
	return response.GetStatus()
}

// inState returns a container's status, which must have a state.
func (b *bench) inState(when, container string, want runtimeapi.ContainerState) *runtimeapi.ContainerStatus {
	b.Helper()
	s := b.status(container)
	if s.GetState() != want {
		b.Fatalf("%s, the container must be in state %s, but is in %s (exit code %d, message %q)", when, want, s.GetState(), s.GetExitCode(), s.GetMessage())
	}
	return s
}

// watch collects events. The returned function waits for the next one.
func (b *bench) watch() (next func(awaited string) *runtimeapi.ContainerEventResponse) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.ctx)
	events, ready, ended := make(chan *runtimeapi.ContainerEventResponse, 64), make(chan struct{}), make(chan error, 1)
	var once sync.Once
	rt := b.rt
	go func() {
		ended <- rt.GetContainerEvents(ctx, events, func(runtimeapi.RuntimeService_GetContainerEventsClient) { once.Do(func() { close(ready) }) })
	}()
	b.Cleanup(func() {
		cancel()
		<-ended
	})
	select {
	case <-ready:
	case err := <-ended:
		ended <- err
		require.FailNow(b, "GetContainerEvents must call its callback and then block", "it returned: %v", err)
	}
	return func(awaited string) *runtimeapi.ContainerEventResponse {
		b.Helper()
		select {
		case e := <-events:
			return e
		case <-b.ctx.Done():
			b.Fatalf("GetContainerEvents sent no event for %s within a minute", awaited)
			return nil
		}
	}
}

// exit waits until a container has exited.
func (b *bench) exit(next func(string) *runtimeapi.ContainerEventResponse, container string) *runtimeapi.ContainerStatus {
	b.Helper()
	for {
		if s := b.status(container); s.GetState() == exited {
			return s
		}
		next("the exit of a container whose program ends by itself")
	}
}
