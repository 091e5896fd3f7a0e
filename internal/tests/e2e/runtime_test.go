package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// runtimeEndpoint returns the container runtime's endpoint, and skips the test if there is none. The runtime of .ci/containerd has a network of its
// own. Outside it, the addresses of pods would lead to other hosts, so the test fails before it connects to any.
func runtimeEndpoint(t *testing.T) string {
	t.Helper()
	endpoint := os.Getenv("CONTAINER_RUNTIME_ENDPOINT")
	if endpoint == "" {
		t.Skip("no CONTAINER_RUNTIME_ENDPOINT: .ci/containerd DIR makes one")
	}
	network := filepath.Join(filepath.Dir(strings.TrimPrefix(endpoint, "unix://")), "net")
	if theirs, err := os.Stat(network); err == nil {
		ours, err := os.Stat("/proc/self/ns/net")
		require.NoError(t, err)
		require.Truef(t, os.SameFile(ours, theirs), `run this test in the runtime's network: go test -exec "nsenter --net=%s"`, network)
	}
	return endpoint
}
