package releases_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// build is a binary of the application in testdata/app. The application reports the name of its binary.
type build string

const (
	oldBuild build = "old" // with the library of a release
	newBuild build = "new" // with the library of the checkout
)

const (
	checkout = "../../.."
	appDir   = "internal/tests/releases/testdata/app"
)

// latestRelease returns the commit of the old build.
func latestRelease(t *testing.T) string {
	released, err := os.ReadFile(filepath.Join(checkout, ".ci/released"))
	require.NoError(t, err)
	commits := strings.Fields(string(released))
	return commits[len(commits)-1]
}

// extractRelease returns a directory with the source of a release. That has today's dependencies: its users get those, and they are
// compiled already.
func extractRelease(t *testing.T, release string) string {
	source, archive := t.TempDir(), filepath.Join(t.TempDir(), "source.tar")
	runIn(t, checkout, "git", "archive", "--output", archive, release)
	runIn(t, source, "tar", "-x", "--no-same-owner", "--exclude", appDir, "-f", archive)
	runIn(t, checkout, "cp", "go.mod", "go.sum", source)
	return source
}

// buildApps returns a directory with both builds.
func buildApps(t *testing.T, release string) string {
	dependOnSources(t)
	bin, old := t.TempDir(), extractRelease(t, release)
	runIn(t, checkout, "go", "build", "-buildvcs=false", "-o", filepath.Join(bin, string(newBuild)), "./"+appDir)
	require.NoError(t, os.CopyFS(filepath.Join(old, appDir), os.DirFS(filepath.Join(checkout, appDir))))
	runIn(t, old, "go", "build", "-buildvcs=false", "-mod=mod", "-o", filepath.Join(bin, string(oldBuild)), "./"+appDir)
	return bin
}

// dependOnSources keeps go test from reusing a result after the library has changed. It notices only the files and directories that the
// test itself opens, and not those that go build does.
func dependOnSources(t *testing.T) {
	require.NoError(t, filepath.WalkDir(checkout, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == ".git" {
			return filepath.SkipDir
		}
		return err
	}))
}

func runIn(t *testing.T, dir string, command ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%q in %s:\n%s", command, dir, out)
}
