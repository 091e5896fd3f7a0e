package releases_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// build is a binary of the application in testdata/app. The application reports the name of its binary.
type build string

const (
	oldBuild build = "old" // with the library of oldCommit
	newBuild build = "new" // with the library of the checkout
)

const (
	oldCommit = "81e41234"
	checkout  = "../../.."
	appDir    = "internal/tests/releases/testdata/app"
)

// buildApps returns a directory that has both builds.
func buildApps(t *testing.T) string {
	testenv.Need(t, "a git checkout with commit "+oldCommit+" (git fetch --unshallow)",
		"git", "-C", checkout, "cat-file", "-e", oldCommit+"^{commit}")
	dependOnSources(t)
	bin, old := t.TempDir(), t.TempDir()
	archive := filepath.Join(bin, "old.tar")
	runIn(t, checkout, "git", "archive", "--output", archive, oldCommit)
	runIn(t, old, "tar", "-x", "--no-same-owner", "-f", archive)
	// The release is compiled with today's dependencies: that is what its users get, and those are compiled already.
	runIn(t, checkout, "cp", "go.mod", "go.sum", old)
	require.NoError(t, os.CopyFS(filepath.Join(old, appDir), os.DirFS(filepath.Join(checkout, appDir))))
	runIn(t, old, "go", "build", "-buildvcs=false", "-mod=mod", "-o", filepath.Join(bin, string(oldBuild)), "./"+appDir)
	runIn(t, checkout, "go", "build", "-buildvcs=false", "-o", filepath.Join(bin, string(newBuild)), "./"+appDir)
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
