package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// Child is the net/rpc service of a child process. A process uses one of the roles, and runs until it is killed or its parent exits.
type Child struct {
	measure.Profiles
	Member
	Generator
	Storage
}

// Memory holds the Go runtime's memory statistics for a process.
type Memory struct {
	Allocated    int64 // bytes, since the start
	Heap, Stacks int64 // bytes in use
	Goroutines   int
}

// Memory reports the process's memory, after a garbage collection if collect is set.
func (*Child) Memory(collect bool, out *Memory) error { //nolint:unparam // net/rpc requires the error
	if collect {
		runtime.GC()
		runtime.GC() // a sync.Pool survives one
	}
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	*out = Memory{Allocated: int64(s.TotalAlloc), Heap: int64(s.HeapAlloc), Stacks: int64(s.StackInuse), Goroutines: runtime.NumGoroutine()}
	return nil
}

// background runs a loop for the life of a child process, which exits if the loop fails.
func background(name string, run func(context.Context) error) {
	go func() {
		if err := run(context.Background()); err != nil {
			fmt.Fprintf(os.Stderr, "fleet: %s: %v\n", name, err)
			os.Exit(1)
		}
	}()
}

// warnings returns a logger that shows why a control plane rejects or loses agents.
func warnings() (*zap.Logger, error) {
	cfg := zap.NewDevelopmentConfig()
	cfg.Level.SetLevel(zap.WarnLevel)
	cfg.Development, cfg.DisableStacktrace = false, true
	return cfg.Build(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, progressInterval, 1, 0)
	}))
}

// call calls a method of Child. Only net/rpc may use the result after ctx is canceled, so it is returned by value.
func call[Result any](ctx context.Context, p *measure.Process, method string, argument any) (zero Result, err error) {
	result := new(Result)
	select {
	case done := <-p.RPC.Go("Child."+method, argument, result, nil).Done:
		if done.Error != nil {
			return zero, fmt.Errorf("%s: %w", method, done.Error)
		}
		return *result, nil
	case <-ctx.Done():
		return zero, context.Cause(ctx)
	}
}

// none is the argument or result of a method that needs none.
type none = struct{}

// kill stops a child as a crash would. It must be called once.
func kill(p *measure.Process) {
	_ = syscall.Kill(p.PID(), syscall.SIGKILL) // it may have exited
	_ = p.Stop()                               // it only reports the signal
}
