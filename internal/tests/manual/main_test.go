package manual_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	goleak.VerifyTestMain(m)
}

// start runs a cluster until the test ends.
func start(t *testing.T, cfg keelson.Config) *keelson.Cluster {
	t.Helper()
	cluster, err := keelson.New(cfg)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	return cluster
}
