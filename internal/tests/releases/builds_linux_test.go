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

// buildCheckout returns the path of the new build.
func buildCheckout(t *testing.T) string {
	dependOnSources(t)
	app := filepath.Join(t.TempDir(), string(newBuild))
	runIn(t, checkout, "go", "build", "-buildvcs=false", "-o", app, "./"+appDir)
	return app
}

// buildRelease returns a directory that has a release as the old build, and newApp as the new one.
func buildRelease(t *testing.T, release, newApp string) string {
	bin, old := t.TempDir(), t.TempDir()
	require.NoError(t, os.Link(newApp, filepath.Join(bin, string(newBuild))))
	archive := filepath.Join(bin, "old.tar")
	runIn(t, checkout, "git", "archive", "--output", archive, release)
	runIn(t, old, "tar", "-x", "--no-same-owner", "--exclude", appDir, "-f", archive)
	// The release is compiled with today's dependencies: that is what its users get, and those are compiled already.
	runIn(t, checkout, "cp", "go.mod", "go.sum", old)
	require.NoError(t, os.CopyFS(filepath.Join(old, appDir), os.DirFS(filepath.Join(checkout, appDir))))
	tags := "before_" + strings.Join(versionsAfter(release), ",before_")
	runIn(t, old, "go", "build", "-buildvcs=false", "-mod=mod", "-tags", tags, "-o", filepath.Join(bin, string(oldBuild)), "./"+appDir)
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
