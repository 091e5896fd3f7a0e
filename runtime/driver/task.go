package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-dev/keelson/runtime/internal/crilog"
)

// Exit codes of containers whose task has none, as containerd reports them.
const (
	codeStartError = 128
	codeKilled     = 137
	codeStopped    = 143
	codeUnknown    = 255
)

// task is a driver's Task with its log.
type task struct {
	Task
	log             *crilog.File
	stdout, stderr  *crilog.Writer
	stopped, killed atomic.Bool
	interrupted     atomic.Bool // by the end of its sandbox or of the runtime
	lost            atomic.Bool // Wait has failed, and so has the Kill after it
	meter           meter

	alive context.Context // canceled when the exit is recorded, or the runtime has closed
	end   context.CancelFunc

	dead     context.Context // canceled when a Kill has succeeded
	markDead context.CancelFunc
}

// newTask opens a container's log and calls start, which is the driver's Start or Recover.
func (r *Runtime) newTask(ctx context.Context, record *podRecord, c *containerRecord, start func(context.Context, *Container) (Task, error)) (*task, error) {
	log, err := crilog.Open(record.Config.LogDirectory, c.Config.GetLogPath())
	if err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	t := &task{log: log, stdout: log.Stream("stdout"), stderr: log.Stream("stderr")}
	container := describe(record, c)
	container.Stdout, container.Stderr = t.stdout, t.stderr
	if t.Task, err = start(ctx, container); err == nil && t.Task == nil {
		err = fmt.Errorf("%T returned neither a Task nor an error", r.driver)
	}
	if err != nil {
		t.closeLog()
		return nil, err
	}
	t.meter.attach(record, t.Task)
	t.alive, t.end = context.WithCancel(r.life)
	t.dead, t.markDead = context.WithCancel(context.Background())
	return t, nil
}

func describe(record *podRecord, c *containerRecord) *Container {
	config := proto.CloneOf(c.Config)
	limits := config.GetLinux().GetResources()
	out := &Container{
		ID: c.ID, Namespace: record.Config.Metadata.Namespace, Pod: record.Config.Metadata.Name, Name: config.GetMetadata().GetName(),
		Annotations: maps.Clone(record.Config.Annotations), Image: config.GetImage().GetImage(), Command: config.GetCommand(), Args: config.GetArgs(),
		WorkingDir: config.GetWorkingDir(), MemoryBytes: limits.GetMemoryLimitInBytes(), Address: record.Address, CRI: config,
	}
	if limits.GetCpuQuota() > 0 && limits.GetCpuPeriod() > 0 {
		out.MilliCPU = 1000 * limits.CpuQuota / limits.CpuPeriod
	}
	if processes, err := strconv.ParseInt(limits.GetUnified()["pids.max"], 10, 64); err == nil {
		out.Processes = max(processes, 0)
	}
	for _, variable := range config.GetEnvs() {
		out.Env = append(out.Env, variable.Key+"="+string(variable.Value))
	}
	for _, m := range config.GetMounts() {
		out.Mounts = append(out.Mounts, Mount{HostPath: m.HostPath, Path: m.ContainerPath, ReadOnly: m.Readonly})
	}
	return out
}

func (t *task) closeLog() {
	t.stdout.Flush()
	t.stderr.Flush()
	t.log.Close()
}

// supervise records that a task is running, and later how it exited.
func (r *Runtime) supervise(p *pod, id string, t *task) {
	r.mu.Lock()
	r.tasks[id] = t
	r.mu.Unlock()
	r.note(p, id, startedEvent, func(next *podRecord) {
		c := next.container(id)
		c.State, c.Starting, c.StartedAt = running, false, cmp.Or(c.StartedAt, max(time.Now().UnixNano(), c.CreatedAt))
		c.Message = "" // an earlier process may have lost the task
	})
	if t.meter.reporter != nil {
		r.waits.Go(func() { t.meter.run(t.alive) })
	}
	r.waits.Go(func() {
		defer t.end()
		code, err := t.Wait(r.life)
		t.closeLog()
		if r.life.Err() != nil && (err != nil || code < 0) {
			return // the task keeps running, for the next runtime to recover
		}
		exitCode, reason, message := t.outcome(code, err)
		if err != nil && !r.killLost(p, id, t) {
			return // its record still shows it as running
		}
		used := t.meter.sample(r.life)
		r.note(p, id, stoppedEvent, func(next *podRecord) {
			next.container(id).exit(exitCode, reason, message)
			next.container(id).Usage = used
		})
		r.mu.Lock()
		delete(r.tasks, id)
		r.mu.Unlock()
	})
}

// outcome translates the results of Wait.
func (t *task) outcome(code int, err error) (exitCode int32, reason, message string) {
	switch {
	case err == nil && code == 0 && t.interrupted.Load(): // its Job is not done
		return codeStopped, "Error", "the container was interrupted"
	case err == nil && code == 0:
		return 0, "Completed", ""
	case err == nil && code > 0 && int(int32(code)) == code:
		return int32(code), "Error", ""
	case err != nil && !errors.Is(err, context.Canceled):
		message = err.Error()
	}
	switch {
	case t.killed.Load():
		return codeKilled, "Error", message
	case t.stopped.Load():
		return codeStopped, "Error", message
	}
	return codeUnknown, "Error", message
}

func (r *Runtime) task(id string) *task {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tasks[id]
}

func (r *Runtime) runningTask(ctx context.Context, id string) (*task, error) {
	_, c, err := r.findContainer(ctx, id)
	if err != nil {
		return nil, err
	}
	if t := r.task(id); t != nil && c.State == running {
		return t, nil
	}
	return nil, status.Errorf(codes.FailedPrecondition, "container %s is not running", id)
}

// stop stops a task and waits until its exit is recorded.
func (r *Runtime) stop(ctx context.Context, t *task, grace time.Duration) error {
	if grace > 0 && !t.lost.Load() {
		graceful, cancel := context.WithTimeout(ctx, grace)
		defer cancel()
		t.stopped.Store(true)
		if err := t.Stop(graceful); err != nil && t.alive.Err() == nil {
			r.config.Logger.Warn("a task could not be stopped gracefully, and is killed after its grace period", zap.Error(err))
		}
		select {
		case <-t.alive.Done():
		case <-graceful.Done():
		}
	}
	if t.alive.Err() == nil && ctx.Err() == nil {
		t.killed.Store(true)
		if err := t.kill(ctx); err != nil && t.alive.Err() == nil {
			return status.Errorf(codes.Unavailable, "kill container: %v", err)
		}
	}
	select {
	case <-t.alive.Done():
		if r.life.Err() != nil {
			return errClosed()
		}
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// stopTasks stops all tasks of a pod at the same time. None of them counts as succeeded.
func (r *Runtime) stopTasks(ctx context.Context, p *pod, grace time.Duration) error {
	containers := p.record.Load().Containers
	errs := make([]error, len(containers))
	var stopping sync.WaitGroup
	for i, c := range containers {
		if t := r.task(c.ID); t != nil {
			t.interrupted.Store(true)
			stopping.Go(func() { errs[i] = r.stop(ctx, t, grace) })
		}
	}
	stopping.Wait()
	return cmp.Or(errs...)
}
