package explore_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

// calling is a scenario whose controller calls sync once, unless that fails.
// Its parameter fails makes an external call, and reports whether that has failed.
func calling(sync func(ctx context.Context, c client.Client, fails func(name string) bool) error) func(testing.TB) {
	return func(t testing.TB) {
		cp, run := controllertest.New(t), explore.From(t)
		fails := func(name string) bool { return run.Call(name, func() error { return nil }) != nil }
		cp.Deploy(func(m *controller.Manager) error {
			reconcile := func(ctx context.Context, _ controller.Key) (controller.Result, error) {
				return controller.Result{}, sync(ctx, m.Client(), fails)
			}
			_, err := controller.New(m, "test", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(kind.ConfigMap))
			return err
		})
		run.Step("create", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`) })
	}
}

// losing is a scenario that loses its Secret if a call fails. It loses its ServiceAccount if all of the named calls do.
func losing(calls ...string) func(testing.TB) {
	return calling(func(ctx context.Context, c client.Client, fails func(string) bool) (err error) {
		failed := map[string]bool{"first": fails("first"), "second": fails("second")}
		failed["fallback"] = failed["second"] && fails("fallback")
		if !failed["first"] {
			err = annotate(ctx, c, kind.Secret, "x")
		}
		lost := len(calls) > 0
		for _, call := range calls {
			lost = lost && failed[call]
		}
		if !lost {
			err = errors.Join(err, annotate(ctx, c, kind.ServiceAccount, "x"))
		}
		return err
	})
}

// asserting is a scenario that asserts that the named calls have not failed.
func asserting(calls ...string) func(testing.TB) {
	return func(t testing.TB) {
		failed := map[string]*atomic.Bool{"log": {}, "data": {}} // a fault can end a step while the controller runs
		calling(func(_ context.Context, _ client.Client, fails func(string) bool) error {
			lostLog, lostData := fails("log"), fails("data")
			failed["log"].Store(lostLog)
			failed["data"].Store(lostData)
			return nil
		})(t)
		for _, call := range calls {
			require.False(t, failed[call].Load(), "the %s is lost: %d calls", call, len(calls))
		}
	}
}

// acceptedSearch searches with a file of accepted findings, and returns the result and the file.
func acceptedSearch(t *testing.T, accept string, cfg explore.Config, scenario func(testing.TB)) (*explore.Result, string) {
	t.Setenv(explore.AcceptVariable, accept)
	result, err := explore.Search(t, cfg, scenario, func(*explore.Finding) {})
	require.NoError(t, err)
	data, _ := os.ReadFile(cfg.Accepted) // it need not exist
	return result, string(data)
}

func acceptedConfig(t *testing.T) explore.Config {
	return explore.Config{Only: []string{"error"}, Pairs: -1, Replays: -1, Accepted: filepath.Join(t.TempDir(), "accepted.txt")}
}

func TestAcceptedFindingHidesNoOther(t *testing.T) {
	deleting := lifecycle(func(ctx context.Context, c client.Client, _ *corev1.ConfigMap) error {
		return client.IgnoreNotFound(client.For(c, kind.ConfigMap).Delete(ctx, "default", "absent"))
	})
	for name, c := range map[string]struct {
		old, current func(testing.TB)
		pairs        int
		entry        string
		want         string
	}{
		"invalid write": {deleting, lifecycle(patching(invalidPatch)), -1, "rejected ConfigMap at every reconcile", "patch is rejected"},
		"kind":          {losing(), losing("first"), -1, "state Secret after error", "ServiceAccount"},
		"pair":          {losing(), losing("second", "fallback"), 20, "state Secret after error", "ServiceAccount"},
		"assertion":     {asserting("log"), asserting("log", "data"), -1, "scenario the log is lost after error", "data is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := acceptedConfig(t)
			cfg.Pairs = c.pairs
			_, file := acceptedSearch(t, "1", cfg, c.old)
			require.Contains(t, file, "\n"+c.entry+"\n")
			result, _ := acceptedSearch(t, "", cfg, c.current)
			require.Len(t, result.Findings, 1)
			require.Contains(t, result.Findings[0].Text, c.want)
		})
	}
}

func TestEntryOfAPanicHasNoNumber(t *testing.T) {
	scenario := calling(func(_ context.Context, _ client.Client, fails func(string) bool) error {
		if fails("call") {
			panic("broken")
		}
		return nil
	})
	_, file := acceptedSearch(t, "1", acceptedConfig(t), scenario)
	require.Contains(t, file, "\npanic explore_test.TestEntryOfAPanicHasNoNumber after error\n")
}

func TestUpdateKeepsWhatWasNotTried(t *testing.T) {
	cfg := acceptedConfig(t)
	const kept = "state Secret after error # see the ticket\nstate Pod after outage\nhistory Pod after removal of spec.a\nrbac pods get\n"
	require.NoError(t, os.WriteFile(cfg.Accepted, []byte(kept+"state Pod after error\n"), 0o600))
	result, _ := acceptedSearch(t, "", cfg, losing())
	require.Empty(t, result.Findings)
	require.Len(t, result.Notices, 1)
	require.True(t, strings.HasSuffix(result.Notices[0], "removes them:\n  state Pod after error"), result.Notices[0])

	few := cfg
	few.Runs = 6
	result, _ = acceptedSearch(t, "", few, losing())
	require.Contains(t, strings.Join(result.Notices, "\n"), "did not occur in this incomplete search")

	_, file := acceptedSearch(t, "1", cfg, losing())
	require.True(t, strings.HasSuffix(file, "\n\n"+kept), file)
}

func TestUpdateRejectsTheFileOfAnotherTest(t *testing.T) {
	cfg := acceptedConfig(t)
	_, file := acceptedSearch(t, "1", cfg, losing())
	_, again := acceptedSearch(t, "1", cfg, losing())
	require.Equal(t, file, again)
	t.Run("other", func(t *testing.T) {
		_, err := explore.Search(t, cfg, asserting(), func(*explore.Finding) {})
		require.ErrorContains(t, err, "belongs to TestUpdateRejectsTheFileOfAnotherTest: give")
	})
	_, again = acceptedSearch(t, "", cfg, losing())
	require.Equal(t, file, again)
}

func TestAcceptingWithoutAFile(t *testing.T) {
	t.Setenv(explore.AcceptVariable, "1")
	result := searchWith(t, "restart", "", lifecycle(leaving(false, "a")))
	require.Len(t, result.Findings, 1)
	require.Contains(t, strings.Join(result.Notices, "\n"), "set Explorer.Accepted")
}

func TestPrintedIgnoreOfAMissingObjectIsNarrow(t *testing.T) {
	found := searchWith(t, "error", "", losing()).Findings
	require.Len(t, found, 1)
	require.Contains(t, found[0].Text, `t.Ignore("Secret default/a", "state")`)
	require.Empty(t, searchWith(t, "error", "", func(t testing.TB) {
		explore.From(t).Ignore("Secret default/a", "state")
		losing()(t)
	}).Findings)
}

func TestEachKindAndFieldHasOneComment(t *testing.T) {
	cfg := acceptedConfig(t)
	acceptedSearch(t, "1", cfg, losing("first"))
	cfg.Only = []string{"error", "outage"}
	_, file := acceptedSearch(t, "1", cfg, losing("first"))
	blocks := strings.Split(strings.TrimSpace(file), "\n\n")[1:]
	require.Len(t, blocks, 2, file)
	for i, name := range []string{"Secret", "ServiceAccount"} {
		const want = `# an object is missing if call first fails
#   KIND default/a: is missing; without faults it exists
#   replay: seed=0;error@1:call first#1
state KIND after error
state KIND after outage`
		require.Equal(t, strings.ReplaceAll(want, "KIND", name), blocks[i])
	}
}

func TestEntryHasNoNameOfASample(t *testing.T) {
	const old = "state Secret metadata.annotations.a.example.com/ready-a after error\n"
	cfg, scenario := replayingConfig(t, old), recording("", "a.example.com/ready-a")
	result, _ := acceptedSearch(t, "", cfg, scenario)
	require.Empty(t, result.Findings, "the entry of an earlier release still applies")
	require.Empty(t, result.Notices)

	_, file := acceptedSearch(t, "1", cfg, scenario)
	require.Contains(t, file, "\nstate Secret metadata.annotations.a.example.com/ready-<name> after error\n")
	require.NotContains(t, file, old)
	result, _ = acceptedSearch(t, "", cfg, scenario)
	require.Empty(t, result.Findings)
}
