package container_test

import (
	"errors"
	"io"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// awaitMetrics waits until the agent's metrics match a pattern, or no longer do.
func (s *site) awaitMetrics(pattern string, match bool) {
	s.t.Helper()
	s.eventually(func() any {
		body, err := client.For(s.client(), machines).Stream(s.t.Context(), "", "m", "keelson-metrics", nil)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(body)
		if errors.Join(err, body.Close()) != nil || regexp.MustCompile(pattern).Match(text) != match {
			return []any{pattern, match, string(text), err}
		}
		return nil
	})
}

func testMetrics(t *testing.T, s *site) {
	s.start("")
	s.submit("j", s.script(ticks))
	s.awaitLog("j", "tick 2")
	s.awaitMetrics(`keelson_container_memory_bytes\{.*tenant="default",unit="j"\} [1-9]`, true)
	_, err := s.jobs().Mutate(t.Context(), "default", "j", func(j *job) error {
		j.Labels = map[string]string{"owner": "alice"}
		return nil
	})
	require.NoError(t, err)
	s.awaitMetrics(`keelson_container_cpu_seconds_total\{.*tenant="alice",unit="j"\} [0.]*[1-9]`, true)
	s.cancel("j")
	s.await("j", agent.UnitStatus.Ended)
	s.awaitMetrics(`unit="j"`, false)
	s.awaitNoSandboxes()
}
