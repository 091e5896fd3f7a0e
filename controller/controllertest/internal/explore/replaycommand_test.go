package explore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

func TestReplayCommand(t *testing.T) {
	require.Equal(t, `KEELSON_REPLAY='seed=0;it'\''s' go test -run '^TestA$'`, explore.ReplayCommand("darwin", "seed=0;it's", "^TestA$"))
	require.Equal(t, `$env:KEELSON_REPLAY='seed=0;it''s'; go test -run '^TestA$'; $env:KEELSON_REPLAY=$null`,
		explore.ReplayCommand("windows", "seed=0;it's", "^TestA$"))
}
