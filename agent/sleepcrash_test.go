package agent_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

// The outcome of a sleep is not synced, so a power cut can leave any part of it. See hashicorp/nomad#2560.
func TestAUnitSleepsAndWakesAfterItsOutcomeIsCorrupted(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt func([]byte) []byte
		runs    []string
	}{
		"intact":    {func(data []byte) []byte { return data }, []string{"run"}},
		"empty":     {func([]byte) []byte { return nil }, []string{"run", "run"}},
		"zeros":     {func(data []byte) []byte { return make([]byte, len(data)) }, []string{"run", "run"}},
		"truncated": {func(data []byte) []byte { return data[:len(data)/2] }, []string{"run", "run"}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var slept atomic.Bool
				runner := servingWeb(shout)
				serve := runner.Run
				runner.Run = func(ctx context.Context, t *task) error {
					f.record("run")
					err := serve(ctx, t)
					f.setCut(!slept.Swap(true), "a")
					return err
				}
				h := f.host("a", withRunner(runner))
				spec := withPorts(agent.Policy{})
				spec.Needs.SleepAfter = 5 * time.Second
				f.submit("j", spec)
				pass(6 * time.Second)
				f.crash(h)

				paths, err := filepath.Glob(filepath.Join(h.cfg.DataDir, "units", "*", "*", "outcome.json"))
				require.NoError(t, err)
				require.Len(t, paths, 1)
				data, err := os.ReadFile(paths[0])
				require.NoError(t, errors.Join(err, os.WriteFile(paths[0], c.corrupt(data), 0o600)))

				f.setCut(false, "a")
				f.boot(h.cfg)
				pass(20 * time.Second)
				require.True(t, f.job("j").Status.Asleep(), "%+v", f.job("j").Status)
				f.expect(c.runs...)
				requireShouts(t, f.dialWeb(), "hello")
			})
		})
	}
}

// See knative/serving#3456.
func TestAUnitThatFailsOnWakingSleepsAgainAfterACrashOfItsAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var broken atomic.Bool
		runner := servingWeb(shout)
		serve := runner.Run
		runner.Run = func(ctx context.Context, t *task) error {
			if broken.Load() {
				return errors.New("broken")
			}
			return serve(ctx, t)
		}
		h := f.host("a", withRunner(runner))
		spec := withPorts(agent.Policy{Restart: agent.Always})
		spec.Needs.SleepAfter = 5 * time.Second
		f.submit("j", spec)
		pass(10 * time.Second)
		require.True(t, f.job("j").Status.Asleep())

		broken.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if conn, err := f.jobs().Dial(ctx, "default", "j", "web"); err == nil {
			require.NoError(t, conn.Close())
		}
		require.False(t, f.job("j").Status.Asleep())
		f.crash(h)
		f.setCut(false, "a")
		f.boot(h.cfg)
		pass(3 * time.Minute)
		require.True(t, f.job("j").Status.Asleep(), "%+v", f.job("j").Status)

		broken.Store(false)
		requireShouts(t, f.dialWeb(), "hello")
	})
}
