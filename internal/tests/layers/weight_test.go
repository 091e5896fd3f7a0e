package layers_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNumberOfImportedPackages guards the time of a user's first build, which follows the number of packages. It leaves out the standard
// library, which differs between Go releases. Each limit is a few percent above the count, so that a new dependency exceeds it.
func TestNumberOfImportedPackages(t *testing.T) {
	const notStandard = "{{if not .Standard}}{{.ImportPath}}{{end}}"
	for pkg, limit := range map[string]int{
		"examples/jobs": 560, // the README's program
		"agent":         260,
		"store":         95,
		"reconcile":     56,
	} {
		// For a main package, go list would ask git, which rejects a checkout that belongs to another user.
		var stderr strings.Builder
		list := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps", "-f", notStandard, module+"/"+pkg)
		list.Env, list.Stderr = append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0"), &stderr
		out, err := list.Output()
		require.NoError(t, err, stderr.String())

		count := len(strings.Fields(string(out)))
		require.LessOrEqual(t, count, limit, "%s imports too many packages: move the new dependency into a leaf package", pkg)
		require.Greater(t, count, limit*9/10, "%s has become lighter: lower its limit", pkg)
	}
}
