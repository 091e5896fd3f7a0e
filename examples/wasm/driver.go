package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"github.com/keelson-dev/keelson/runtime/driver"
)

const (
	pageSize = 64 << 10
	maxPages = 1 << 16
)

// wasm runs WASI modules. A container's image is the name of a file in modules.
type wasm struct {
	modules *os.Root
	cache   wazero.CompilationCache // replicas share one compilation
}

func (w *wasm) Start(ctx context.Context, c *driver.Container) (driver.Task, error) {
	binary, err := w.modules.ReadFile(c.Image)
	if err != nil {
		return nil, fmt.Errorf("the image must name a module in %s: %w", w.modules.Name(), err)
	}
	config := wazero.NewRuntimeConfig().WithCompilationCache(w.cache).WithCloseOnContextDone(true)
	if c.MemoryBytes > 0 {
		config = config.WithMemoryLimitPages(uint32(min(c.MemoryBytes/pageSize, maxPages)))
	}
	engine := wazero.NewRuntimeWithConfig(ctx, config)
	_, err = wasi_snapshot_preview1.Instantiate(ctx, engine)
	if err != nil {
		return nil, errors.Join(err, engine.Close(ctx))
	}
	module, err := engine.CompileModule(ctx, binary)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("compile %s: %w", c.Image, err), engine.Close(ctx))
	}
	return driver.Go(func(ctx context.Context) (int, error) {
		defer engine.Close(ctx)
		files, opened := mounts(c)
		for _, dir := range opened {
			defer dir.Close()
		}
		_, err := engine.InstantiateModule(ctx, module, settings(ctx, c).WithFSConfig(files)) // runs the module's main
		if exit, ok := errors.AsType[*sys.ExitError](err); ok && ctx.Err() == nil {
			return int(exit.ExitCode()), nil
		}
		return 0, err
	}), nil
}

// settings gives a module its arguments, environment, log and clocks.
func settings(ctx context.Context, c *driver.Container) wazero.ModuleConfig {
	config := wazero.NewModuleConfig().
		WithArgs(slices.Concat([]string{c.Image}, c.Command, c.Args)...).
		WithStdout(c.Stdout).WithStderr(c.Stderr).
		WithSysWalltime().WithSysNanotime().WithRandSource(rand.Reader).
		WithNanosleep(func(ns int64) { // a sleeping module must stop, too
			select {
			case <-time.After(time.Duration(ns)):
			case <-ctx.Done():
			}
		})
	for _, variable := range c.Env {
		key, value, _ := strings.Cut(variable, "=")
		config = config.WithEnv(key, value)
	}
	return config
}

// mounts gives a module its volumes, read-only. WASI mounts directories only, so single files are left out.
func mounts(c *driver.Container) (config wazero.FSConfig, opened []io.Closer) {
	config = wazero.NewFSConfig()
	for _, m := range c.Mounts {
		if dir, err := os.OpenRoot(m.HostPath); err == nil { // no symbolic link leads out of a Root
			config, opened = config.WithFSMount(dir.FS(), m.Path), append(opened, dir)
		}
	}
	return config, opened
}
