package runtime

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/host/confinement"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/runtime/internal/crilog"
)

// Command describes the command that [RunCommand] runs. It needs an Image, a Command, or both.
type Command struct {
	// Name appears in errors and in the runtime's lists, and need not be unique. Empty means "command".
	Name string

	// Image is pulled, without credentials, if the runtime lacks it. Only a runtime with Capabilities.Images requires it.
	Image string

	// Command replaces the image's entrypoint, and Args its arguments.
	Command, Args []string

	// Env adds to the environment, as KEY=value.
	Env []string

	// Dir is the working directory, as an absolute path. Empty means that of the image or the runtime, which is / for processes.
	Dir string

	// Stdout and Stderr get the output while the command runs, from the goroutine that called RunCommand. Nil discards it. The output
	// passes line by line through a log in os.TempDir, so its last line may gain a newline, and it piles up there if a writer is slow.
	// A failed write stops the command. containerd 1.6 can drop the end of a burst of output just before the exit.
	Stdout, Stderr io.Writer

	// StopGrace is the time between the request to stop and the kill, rounded up to seconds. 0 means 10 s.
	StopGrace time.Duration
}

const (
	commandLabel = "runtime.keelson.dev/command"
	commandLog   = "output.log"

	// The pause between two checks of a command doubles while it has no output. Events would not do: some runtimes have none.
	minPollPause = 2 * time.Millisecond
	maxPollPause = 250 * time.Millisecond

	// patience is how long a runtime may be unavailable, and how long a call may take that cancellation must not interrupt.
	patience = time.Minute
)

// RunCommand runs a command until it exits, in a sandbox of its own in the host's network, and then removes the sandbox. For an exit
// code other than 0, the error wraps an [*ExitError]. If ctx is canceled first, the command is stopped, and the error wraps ctx.Err().
//
// If this process dies, the command ends only on a runtime with Capabilities.Tethers. Its sandbox, which has the label
// runtime.keelson.dev/command, is removed by the next RunCommand on that runtime, if the command's directory in os.TempDir still exists.
func RunCommand(ctx context.Context, rt Runtime, cmd Command) error {
	cmd.Name = cmp.Or(cmd.Name, "command")
	cmd.StopGrace = cmp.Or(cmd.StopGrace, 10*time.Second)
	r := &commandRun{cmd: cmd, rt: rt, uid: rand.Text()}
	if reporter, ok := rt.(CapabilityReporter); ok {
		r.hasImages = reporter.Capabilities().Images
	}
	if err := r.run(ctx); err != nil {
		return fmt.Errorf("run %s: %w", cmd.Name, err)
	}
	return nil
}

// commandRun is one call of RunCommand.
type commandRun struct {
	cmd       Command
	rt        Runtime
	hasImages bool
	uid       string
	dir       *commandDir
	log       *crilog.Reader // nil if all output is discarded
	container string
}

func (r *commandRun) run(ctx context.Context) (err error) {
	if err := cmp.Or(r.validate(), ctx.Err()); err != nil {
		return err
	}
	image, err := r.pullImage(ctx)
	if err != nil {
		return fmt.Errorf("pull %s: %w", r.cmd.Image, cmp.Or(ctx.Err(), err))
	}
	if err := removeAbandoned(ctx, r.rt); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	if r.dir, err = newCommandDir(r.uid); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.dir.remove(context.WithoutCancel(ctx), r.rt)) }()
	if r.cmd.Stdout != nil || r.cmd.Stderr != nil {
		if r.log, err = crilog.NewReader(filepath.Join(r.dir.path, commandLog), r.cmd.Stdout, r.cmd.Stderr); err != nil {
			return err
		}
		defer r.log.Close()
	}
	if err := r.start(ctx, image); err != nil {
		return err
	}
	return r.supervise(ctx)
}

func (r *commandRun) validate() error {
	switch {
	case r.rt == nil:
		return errors.New("the runtime is nil")
	case r.cmd.Image == "" && len(r.cmd.Command) == 0:
		return errors.New("nothing to run: set Command or Image")
	case r.cmd.Image == "" && r.hasImages: // containerd would run its only image
		return errors.New("this runtime runs images: set Image")
	case r.cmd.Dir != "" && !path.IsAbs(r.cmd.Dir) && !filepath.IsAbs(r.cmd.Dir):
		return fmt.Errorf("its Dir is %q: want an absolute path", r.cmd.Dir)
	case r.cmd.StopGrace < 0:
		return fmt.Errorf("StopGrace is %s: want a positive duration, or 0 for 10s", r.cmd.StopGrace)
	}
	for i, entry := range r.cmd.Env {
		if strings.Index(entry, "=") < 1 {
			return fmt.Errorf("Env[%d]: want KEY=value", i) // the entry may be a secret
		}
	}
	return nil
}

// pullImage returns the runtime's reference to the image.
func (r *commandRun) pullImage(ctx context.Context) (string, error) {
	if r.cmd.Image == "" {
		return "", nil
	}
	spec := &runtimeapi.ImageSpec{Image: r.cmd.Image}
	present, err := r.rt.ImageStatus(ctx, spec, false)
	if err != nil || present.GetImage() != nil {
		return present.GetImage().GetId(), err
	}
	return r.rt.PullImage(ctx, spec, nil, nil)
}

func (r *commandRun) start(ctx context.Context, image string) error {
	// A canceled call may still be carried out, possibly after the cleanup. So the calls get time to complete.
	calls, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	release := context.AfterFunc(ctx, func() {
		rungroup.Sleep(calls, patience)
		cancel()
	})
	defer release()

	sandbox, container := r.configs(image)
	id, err := r.rt.RunPodSandbox(calls, sandbox, "")
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return fmt.Errorf("create the sandbox: %w", err)
	}
	r.container, err = r.rt.CreateContainer(calls, id, container, sandbox)
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return fmt.Errorf("create the container: %w", err)
	}
	if err := r.rt.StartContainer(calls, r.container); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

func (r *commandRun) configs(image string) (*runtimeapi.PodSandboxConfig, *runtimeapi.ContainerConfig) {
	namespaces := &runtimeapi.NamespaceOption{Network: runtimeapi.NamespaceMode_NODE, Pid: runtimeapi.NamespaceMode_CONTAINER}
	sandbox := &runtimeapi.PodSandboxConfig{
		Metadata:     &runtimeapi.PodSandboxMetadata{Name: r.cmd.Name, Namespace: "commands", Uid: r.uid},
		Labels:       map[string]string{commandLabel: r.uid},
		Annotations:  map[string]string{TetherAnnotation: "true", commandDirAnnotation: r.dir.path},
		LogDirectory: r.dir.path,
		Linux: &runtimeapi.LinuxPodSandboxConfig{
			SecurityContext: &runtimeapi.LinuxSandboxSecurityContext{NamespaceOptions: namespaces},
		},
	}
	security := &runtimeapi.LinuxContainerSecurityContext{NamespaceOptions: namespaces}
	if r.hasImages {
		confinement.Apply(security)
	}
	container := &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: "command"},
		Image:    &runtimeapi.ImageSpec{Image: image, UserSpecifiedImage: r.cmd.Image},
		Command:  r.cmd.Command, Args: r.cmd.Args, WorkingDir: r.cmd.Dir,
		Linux: &runtimeapi.LinuxContainerConfig{SecurityContext: security},
	}
	if r.log != nil {
		container.LogPath = commandLog
	}
	for _, entry := range r.cmd.Env {
		key, value, _ := strings.Cut(entry, "=")
		container.Envs = append(container.Envs, &runtimeapi.KeyValue{Key: key, Value: []byte(value)})
	}
	return sandbox, container
}

// supervise waits for the container, and stops it if ctx is canceled or the wait fails. Stopping has its own goroutine, so that output
// is copied meanwhile, and a blocked writer cannot keep the container running.
func (r *commandRun) supervise(ctx context.Context) error {
	running, stopped := context.WithCancel(context.WithoutCancel(ctx))
	wanted, stop := context.WithCancel(ctx)
	var stopper sync.WaitGroup
	defer stopper.Wait()
	defer stop()
	stopper.Go(func() {
		defer stopped()
		<-wanted.Done()
		call, cancel := context.WithDeadline(running, time.Now().Add(r.cmd.StopGrace).Add(patience))
		defer cancel()
		_ = r.rt.StopContainer(call, r.container, int64(math.Ceil(r.cmd.StopGrace.Seconds()))) // remove kills it, or reports why not
	})
	err := r.wait(running)
	return cmp.Or(ctx.Err(), err)
}

// wait copies output until the container has exited or ctx is canceled.
func (r *commandRun) wait(ctx context.Context) error {
	var outage time.Duration
	for pause := minPollPause; ; pause = min(2*pause, maxPollPause) {
		canceled := !rungroup.Sleep(ctx, pause)
		response, err := r.rt.ContainerStatus(ctx, r.container, false)
		if r.log != nil { // after the status, since the log of an exited container is complete
			copied, err := r.log.Copy()
			if err != nil {
				return fmt.Errorf("copy the output: %w", err)
			}
			if copied {
				pause = minPollPause
			}
			r.log.Rotate(func() error { return r.rt.ReopenContainerLog(ctx, r.container) })
		}
		switch code := status.Code(err); {
		case canceled:
			return ctx.Err()
		case errors.Is(err, errClosed()): // Unavailable too, but permanently
			return err
		case (code == codes.Unavailable || code == codes.DeadlineExceeded) && outage < patience: // containers outlive a runtime's restart
			outage += pause
		case err != nil:
			return fmt.Errorf("get the status: %w", err)
		case response.GetStatus().GetState() != runtimeapi.ContainerState_CONTAINER_EXITED:
			outage = 0
		default:
			return exitError(response.Status)
		}
	}
}

func exitError(s *runtimeapi.ContainerStatus) error {
	if s.ExitCode == 0 {
		return nil
	}
	err := &ExitError{Code: int(s.ExitCode)}
	if why := cmp.Or(s.Message, s.Reason); why != "" && why != "Error" {
		return fmt.Errorf("%w: %s", err, why)
	}
	return err
}

// removeSandbox finds the sandbox by its label, because the response with its ID may have been lost.
func removeSandbox(ctx context.Context, rt Runtime, uid string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	sandboxes, err := rt.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: map[string]string{commandLabel: uid}})
	for _, s := range sandboxes {
		err = errors.Join(err, rt.StopPodSandbox(ctx, s.Id), rt.RemovePodSandbox(ctx, s.Id))
	}
	if err != nil {
		return fmt.Errorf("remove the sandbox: %w", err)
	}
	return nil
}
