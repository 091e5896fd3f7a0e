package agents

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Only fleet.Declared may write the status of a unit, and only package unitstatus may change one.
func TestTheControlPlaneOnlySendsEvents(t *testing.T) {
	writes := regexp.MustCompile(`(Update|Mutate|Patch|Apply)Status\w*\(|Subresource: +"status"`)
	edits := regexp.MustCompile(`(?m)^\s*(\w+\.[sS]tatus\(\w+\)\.\w+|[\w.]+\.Keelson[\w.]*|\w+(\.status)?\.Phase)(, [^=\n]+)? [+]?= `)
	for _, pattern := range []string{"*.go", "*/*.go", "../unitset/*.go"} {
		files, _ := filepath.Glob(pattern)
		require.NotEmpty(t, files)
		for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Empty(t, string(edits.Find(source)), "%s: add an event to package unitstatus", file)
			if !strings.HasPrefix(file, "..") { // a set has a status of its own
				require.Equal(t, file == filepath.Join("fleet", "declared.go"), writes.Match(source), "%s: use fleet.Declared.Send", file)
			}
		}
	}
}
