package agent_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

func TestBeforeStopPrecedesTheSignal(t *testing.T) {
	w, dir := newWorkshop(t), t.TempDir()
	runner := w.cfg.Runners[0].(agent.Runner[*job])
	runner.BeforeStop = func(ctx context.Context, t *task) error {
		return t.RunCommand(ctx, exec.Command("sh", "-c", "cd "+dir+"; touch asked; until [ -e answered ]; do sleep 0.01; done"))
	}
	w.cfg.Runners[0] = runner
	stop := w.runAgent()
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return !errors.Is(err, os.ErrNotExist)
	}
	script := "cd " + dir + "; touch started; until [ -e asked ]; do sleep 0.01; done; sleep 0.2; touch answered; sleep 3600"
	w.submit("j", script, agent.Needs{Policy: agent.Policy{GraceSeconds: anHour}})
	proctreetest.Await(t, "the script has started", func() bool { return exists("started") })
	w.change(func(n *agent.Needs) { n.Canceled = true })
	w.await("j", agent.Canceled)
	require.True(t, exists("answered"))
	require.NoError(t, stop())
}
