package mutant

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// variable is the environment variable that names a process's bug.
const variable = "KEELSON_BUG"

// None is a bug name that enables no bug.
const None = "none"

// Edit injects a bug into the package. It holds a file name, the correct text, which must occur exactly once, and its faulty replacement,
// in which bug(name) reports whether that bug is enabled.
type Edit [3]string

// Bug returns the bug that is enabled in this process. It is empty outside of Tests.Run.
func Bug() string { return os.Getenv(variable) }

// Tests are a package's tests, compiled with its bugs.
type Tests struct{ binary string }

// Apply returns the edited files of the package in the current directory, by name.
func Apply(t testing.TB, edits []Edit) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, e := range edits {
		name, right, wrong := e[0], e[1], e[2]
		if files[name] == "" {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			files[name] = string(text)
		}
		require.Equal(t, 1, strings.Count(files[name], right), "%s should have this once, where a known bug goes:\n%s", name, right)
		files[name] = strings.Replace(files[name], right, wrong, 1)
	}
	return files
}

// Overlay writes to the directory out an overlay of go build that edits the package in the current directory, and returns its path. It
// fails if an edit no longer matches the code. Unless with is empty, it is a directory of additional Go files that the edits need.
func Overlay(t testing.TB, out, with string, edits []Edit) string {
	t.Helper()
	dir, err := os.Getwd()
	require.NoError(t, err)
	replaced := map[string]string{}
	put := func(name, text string) {
		path := filepath.Join(out, fmt.Sprint(len(replaced), ".go"))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		replaced[filepath.Join(dir, name)] = path
	}
	for name, text := range Apply(t, edits) {
		put(name, text)
	}
	put("mutant_bug.go", fmt.Sprintf("package %s\n\nimport \"os\"\n\nvar wanted = os.Getenv(%q)\n\nfunc bug(name string) bool { return name == wanted }\n",
		filepath.Base(dir), variable))
	if with != "" {
		added, err := filepath.Glob(filepath.Join(with, "*.go"))
		require.NoError(t, err)
		require.NotEmpty(t, added)
		for _, path := range added {
			replaced[filepath.Join(dir, "mutant_"+filepath.Base(path))] = filepath.Join(dir, path)
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	require.NoError(t, err)
	path := filepath.Join(out, "overlay.json")
	require.NoError(t, os.WriteFile(path, overlay, 0o600))
	return path
}

// Build compiles the tests of the package in the current directory, with an [Overlay].
func Build(t testing.TB, with string, edits []Edit) Tests {
	t.Helper()
	out := t.TempDir()
	path, binary := Overlay(t, out, with, edits), filepath.Join(out, "mutant.test")
	said, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay="+path, "-o", binary, ".").CombinedOutput()
	require.NoError(t, err, "%s", said)
	return Tests{binary}
}

// Run runs the test t in a process that has the bug, and returns its failure message, which begins with wrong. It returns "" if the test
// passes.
func (tests Tests) Run(t *testing.T, bug, wrong string, args ...string) string {
	t.Helper()
	var name []string
	for _, part := range strings.Split(t.Name(), "/") {
		name = append(name, "^"+regexp.QuoteMeta(part)+"$")
	}
	cmd := exec.CommandContext(t.Context(), tests.binary, append(args, "-test.run="+strings.Join(name, "/"), "-test.v", "-test.count=1")...)
	cmd.Env = append(os.Environ(), variable+"="+bug)
	said, err := cmd.CombinedOutput()
	_, failure, found := strings.Cut(string(said), wrong)
	if err == nil {
		require.Contains(t, string(said), "--- PASS: "+t.Name(), "it did not run")
		return ""
	}
	require.True(t, found, "with the bug %q it ended otherwise (%v):\n%s", bug, err, said)
	return wrong + failure
}
