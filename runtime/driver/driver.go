package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// Driver starts containers. The methods of a Driver and of its tasks are called concurrently.
type Driver interface {
	// Start starts a container and returns once it runs. ctx limits the start, not the task. After an error nothing may be left
	// running; the error appears in the pod's status and events.
	Start(ctx context.Context, c *Container) (Task, error)
}

// Task is a running container.
type Task interface {
	// Wait blocks until the task has exited, its output is written and its resources are released, and returns its exit code. It is called
	// once. ctx is canceled when the Runtime closes.
	//
	// An error, or a negative code, means that there is no exit code. The container then gets 143 after Stop, 137 after Kill, and otherwise
	// 255 with the error as its message. An error is followed by Kill, in case the task still runs. Until a Kill has succeeded, the
	// container's state is unknown, and it is neither replaced nor removed.
	Wait(ctx context.Context) (code int, err error)

	// Stop asks the task to exit, as SIGTERM does, and does not wait. Kill follows when the pod's grace period is over.
	Stop(ctx context.Context) error

	// Kill terminates the task immediately. Stop and Kill may be called repeatedly, and after the task has exited.
	// Kill then returns nil, [ErrNotFound], os.ErrProcessDone or syscall.ESRCH. Any other error means that the task may still run.
	Kill(ctx context.Context) error
}

// Container describes what to run. A driver may keep it, but must not modify it.
type Container struct {
	// ID is unique, and stays the same across restarts of the process. A restarted container has a new ID.
	ID string
	// Namespace and Pod name the pod, and Name the container in it.
	Namespace, Pod, Name string
	// Annotations are those of the pod when it was started.
	Annotations map[string]string

	// Image, Command, Args and WorkingDir are the container's fields, with $(VARIABLES) expanded.
	Image         string
	Command, Args []string
	WorkingDir    string
	// Env holds the environment as KEY=value.
	Env []string
	// Mounts are the container's volumes, and single files such as the termination log.
	Mounts []Mount
	// MilliCPU and MemoryBytes are the container's limits. Zero means no limit.
	MilliCPU, MemoryBytes int64
	// Processes is the limit on the container's processes and threads. Zero means no limit.
	Processes int64
	// Address is the pod's address from Config.Addresses. It is the zero Addr if the pod has the node's address.
	Address netip.Addr

	// Stdout and Stderr go to the container's log until Wait returns. They are safe for concurrent use and never fail.
	Stdout, Stderr io.Writer

	// CRI is the kubelet's whole request, with the security context and devices.
	CRI *runtimeapi.ContainerConfig
}

// Mount is a directory or file on the node that a container expects at Path.
type Mount struct {
	HostPath, Path string
	ReadOnly       bool
}

// Execer is an optional interface of a Task.
type Execer interface {
	// Exec runs a command in the task and returns its exit code. It terminates the command and returns when ctx is canceled, which also
	// happens when the task exits.
	Exec(ctx context.Context, command []string, streams kruntime.Streams) (code int, err error)
}

// StatsReporter is an optional interface of a Task.
type StatsReporter interface {
	// Stats returns the CPU time that the task has used since it started, and its current memory usage. It may be called after the task has
	// exited, and then returns its last values or an error.
	Stats(ctx context.Context) (cpu time.Duration, memoryBytes uint64, err error)
}

// Recoverer is an optional interface of a Driver whose tasks outlive the process.
type Recoverer interface {
	// Recover finds, by c.ID, a task that an earlier process started or was starting. The task may have exited since. If there is none,
	// Recover returns ErrNotFound. Any other error makes New fail, since the task may still be running.
	Recover(ctx context.Context, c *Container) (Task, error)
}

// ErrNotFound is returned by a Recoverer, or by Task.Kill, for a task that no longer exists.
var ErrNotFound = errors.New("task not found")

// Go runs a function in a goroutine as a Task. Stop and Kill cancel the function's context. The container runs until the function
// returns, with the results of [Task.Wait]. A panic counts as an error.
func Go(run func(ctx context.Context) (code int, err error)) Task {
	ctx, cancel := context.WithCancel(context.Background())
	g := &goroutine{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(g.done)
		defer cancel()
		defer func() {
			if p := recover(); p != nil {
				g.err = fmt.Errorf("panic: %v", p)
			}
		}()
		g.code, g.err = run(ctx)
	}()
	return g
}

type goroutine struct {
	cancel context.CancelFunc
	done   chan struct{}
	code   int
	err    error
}

func (g *goroutine) Wait(ctx context.Context) (int, error) {
	select {
	case <-g.done:
		return g.code, g.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (g *goroutine) Stop(context.Context) error {
	g.cancel()
	return nil
}

func (g *goroutine) Kill(ctx context.Context) error { return g.Stop(ctx) }
