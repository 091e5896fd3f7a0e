package container_test

import (
	"context"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
)

// A process reads an entry of the machine's cache, which a wrapper of Prepare fills.
func ExampleMount_cache() {
	host := &container.Host{}
	fill := func(_ context.Context, dir string) error {
		return os.WriteFile(filepath.Join(dir, "greeting"), []byte("Dear reader,\n"), 0o600)
	}

	runner := container.Runner(host, letters, func(*Letter) container.Spec {
		mounts := []container.Mount{{Path: "templates", Cache: "templates-v1"}}
		return container.Spec{Command: []string{"cat", "templates/greeting"}, Dir: ".", Mounts: mounts}
	})
	pullImage := runner.Prepare
	runner.Prepare = func(ctx context.Context, t *agent.Task[*Letter]) error {
		if _, err := t.Cache(ctx, "templates-v1", fill); err != nil {
			return err
		}
		return pullImage(ctx, t)
	}

	printLetter(runner)
	// Output: Dear reader,
}
