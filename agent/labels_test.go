package agent_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
)

func TestChangedLabelsCauseAWarning(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		core, logs := observer.New(zap.WarnLevel)
		h := f.host("a", func(cfg *agent.Config) {
			cfg.Logger = zap.New(core)
			cfg.Object.SetLabels(map[string]string{"zone": "a", "disk": "ssd"})
		})
		require.NoError(t, h.stop())
		require.NoError(t, f.boot(h.cfg).stop())
		require.Empty(t, logs.All())

		h.cfg.Object.SetLabels(map[string]string{"zone": "b", "disk": "ssd", "gpu": ""})
		f.boot(h.cfg)
		pass(timeout)
		require.Equal(t, 1, logs.FilterField(zap.String("ignored", "gpu=,zone=b")).Len(), logs.All())
	})
}
