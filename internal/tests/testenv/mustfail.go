package testenv

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const mustFailVariable = "KEELSON_MUST_FAIL"

// MustFail runs a suite on a broken implementation, and fails t unless a check of the suite fails. A failure cannot be undone, so the suite
// runs in a child process, which repeats what t and its parents have done before the call.
func MustFail(t *testing.T, suite func(t *testing.T)) {
	t.Helper()
	if os.Getenv(mustFailVariable) == t.Name() {
		t.Run("suite", suite)
		return
	}

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	cmd := exec.CommandContext(t.Context(), self, "-test.run="+pattern, "-test.failfast", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), mustFailVariable+"="+t.Name())
	out, err := cmd.CombinedOutput()

	failed := regexp.MustCompile(`--- FAIL: ` + regexp.QuoteMeta(t.Name()) + `/suite/(\S+)`).FindSubmatch(out)
	switch {
	case err == nil:
		t.Error("the suite passes a broken implementation")
	case failed == nil || strings.Contains(string(out), "\npanic: "):
		t.Errorf("the suite has ended without a failed check: %v\n%s", err, out)
	default:
		t.Logf("caught by %s", failed[1])
	}
}
