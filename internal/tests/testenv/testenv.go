package testenv

import (
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"testing"
)

const longVariable = "KEELSON_LONG_TESTS"

// Long skips the test unless KEELSON_LONG_TESTS is 1.
func Long(t testing.TB) {
	t.Helper()
	if !Size(t, false, true) {
		t.Skip("a long test: set " + longVariable + "=1")
	}
}

// Size returns long if KEELSON_LONG_TESTS is 1, and short otherwise. It requires a running test, because go test invalidates a cached
// result only for variables that are read after the tests have started.
func Size[T any](_ testing.TB, short, long T) T {
	if os.Getenv(longVariable) == "1" {
		return long
	}
	return short
}

// OverlayDir returns an empty directory for an overlay.json of go build and its files. If KEELSON_OVERLAYS names a directory, it is below
// that and outlives the test, so that .ci/run can check the types of code that only the nightly run compiles.
func OverlayDir(t testing.TB) string {
	t.Helper()
	parent := os.Getenv("KEELSON_OVERLAYS")
	if parent == "" {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// RaceDetector reports whether this binary was built with -race.
func RaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Need skips the test unless the command, which probes for the named feature, succeeds.
func Need(t testing.TB, feature string, command ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Skipf("needs %s: %q: %v: %q", feature, command, err, out)
	}
}

// NeedNftables skips the test unless this process can use nftables in its network namespace.
func NeedNftables(t testing.TB) {
	t.Helper()
	Need(t, "nftables", "nft", "list", "tables")
}

// NeedMounts skips the test unless this process can mount file systems.
func NeedMounts(t testing.TB) {
	t.Helper()
	Need(t, "permission to mount", "sh", "-c", `mount -t tmpfs tmpfs "$0" && umount "$0"`, t.TempDir())
}

// NeedMountNamespace skips the test unless this process can mount file systems in a new mount namespace. Users other than root need a user
// namespace for that.
func NeedMountNamespace(t testing.TB) {
	t.Helper()
	command := []string{"unshare", "--mount"}
	if os.Geteuid() != 0 {
		command = append(command, "--user", "--map-root-user")
	}
	Need(t, "a mount namespace", append(command, "mount", "-t", "tmpfs", "tmpfs", t.TempDir())...)
}
