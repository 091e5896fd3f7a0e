package agent_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Tenants choose their plugins, and each machine downloads a plugin once. No tenant can put other content under a digest.
func ExampleTask_SharedCache() {
	type ConnectorSpec struct {
		URL    string `json:"url"`
		SHA256 string `json:"sha256"`
	}
	type Connector = kind.Object[ConnectorSpec, agent.UnitStatus]

	run := func(ctx context.Context, t *agent.Task[*Connector]) error {
		spec := t.Unit.Spec
		dir, err := t.SharedCache(ctx, "plugin/"+spec.SHA256, func(ctx context.Context, dir string) error {
			path := filepath.Join(dir, "plugin")
			if err := download(ctx, spec.URL, path); err != nil {
				return err
			}
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			if got := fmt.Sprintf("%x", sha256.Sum256(content)); got != spec.SHA256 {
				return fmt.Errorf("%s has the digest %s, want %s", spec.URL, got, spec.SHA256)
			}
			return nil
		})
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(t.Log, "the plugin is in", dir)
		return err
	}
	_ = agent.Runner[*Connector]{Run: run} // pass it to the units' WithRunner
}
