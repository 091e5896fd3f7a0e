package explore_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

type syncFunc func(context.Context, client.Client, *corev1.ConfigMap) error

// lifecycle is a scenario that creates and deletes a ConfigMap. Each of the ignores has the arguments of a call of Ignore.
func lifecycle(sync syncFunc, ignores ...[]string) func(testing.TB) {
	return func(t testing.TB) {
		cp, run := controllertest.New(t), explore.From(t)
		for _, args := range ignores {
			run.Ignore(args[0], args[1:]...)
		}
		cp.Deploy(onEach(kind.ConfigMap, sync))
		run.Step("create", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`) })
		run.Step("delete", func() { controllertest.Delete(cp, kind.ConfigMap, "default", "a") })
	}
}

// leaving returns a controller that leaves Secrets behind, and a ServiceAccount if account is true.
func leaving(account bool, secrets ...string) syncFunc {
	return func(ctx context.Context, c client.Client, _ *corev1.ConfigMap) (err error) {
		for _, name := range secrets {
			_, failure := client.For(c, kind.Secret).CreateOrUpdate(ctx, "default", name, func(*corev1.Secret) error { return nil })
			err = errors.Join(err, failure)
		}
		if account {
			err = errors.Join(err, annotate(ctx, c, kind.ServiceAccount, "x"))
		}
		return err
	}
}

func searchWith(t *testing.T, class, accepted string, scenario func(testing.TB)) *explore.Result {
	cfg := explore.Config{Only: []string{class}, Pairs: -1, Replays: -1, Accepted: accepted}
	result, err := explore.Search(t, cfg, scenario, func(*explore.Finding) {})
	require.NoError(t, err)
	return result
}

func TestAcceptedFindings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "testdata", "accepted.txt")
	search := func(accept string, sync syncFunc) (*explore.Result, string) {
		t.Setenv(explore.AcceptVariable, accept)
		result := searchWith(t, "restart", path, lifecycle(sync))
		data, _ := os.ReadFile(path) // it does not exist at first
		return result, string(data)
	}
	first, _ := search("", leaving(false, "a"))
	require.Len(t, first.Findings, 1)
	require.Contains(t, first.Notices[0], "KEELSON_ACCEPT=1")

	result, file := search("1", leaving(false, "a"))
	require.Empty(t, result.Findings)
	require.Contains(t, file, "\n# an object is left behind, even without faults\n#   Secret default/a: was created for")
	require.True(t, strings.HasSuffix(file, "\norphaned Secret\n"), file)
	require.NoError(t, os.WriteFile(path, []byte(file+"# We keep it on purpose.\n"), 0o600))

	result, _ = search("", leaving(false, "a"))
	require.Empty(t, result.Findings)
	require.Empty(t, result.Notices)
	require.Equal(t, first.Runs, result.Runs)

	result, _ = search("", leaving(true, "a"))
	require.Len(t, result.Findings, 1, "a further kind is a new finding")
	_, file = search("1", leaving(true, "a"))
	require.Contains(t, file, "orphaned Secret\n# We keep it on purpose.\n")

	result, _ = search("", leaving(true))
	require.Empty(t, result.Findings)
	require.Contains(t, result.Notices[0], "did not occur, and KEELSON_ACCEPT=1 removes them:\n  orphaned Secret")
	_, file = search("1", leaving(true))
	require.NotContains(t, file, "orphaned Secret")
	require.Contains(t, file, "orphaned ServiceAccount")
}

func TestAcceptingCannotHideThatNothingWasTried(t *testing.T) {
	path := filepath.Join(t.TempDir(), "accepted.txt")
	failing := lifecycle(func(context.Context, client.Client, *corev1.ConfigMap) error { panic("broken") })
	search := func() error {
		_, err := explore.Search(t, explore.Config{Accepted: path, Replays: -1}, failing, func(*explore.Finding) {})
		return err
	}
	t.Setenv(explore.AcceptVariable, "1")
	require.ErrorContains(t, search(), "this cannot be accepted")
	require.NoFileExists(t, path)

	require.NoError(t, os.WriteFile(path, []byte("# a comment\norphan Secret\n"), 0o600))
	require.ErrorContains(t, search(), `accepted.txt:2: there is no check "orphan"`)
	t.Setenv(explore.AcceptVariable, "yes")
	require.ErrorContains(t, search(), `KEELSON_ACCEPT is "yes"`)
}

func TestPrintedIgnoreRemovesTheWholeFinding(t *testing.T) {
	for _, sync := range []syncFunc{leaving(true, "a-1", "a-2"), leaving(true, "a-1", "a-2", "a-3", "a-4")} {
		found := searchWith(t, "restart", "", lifecycle(sync)).Findings
		require.Len(t, found, 1)
		var ignores [][]string
		for _, call := range regexp.MustCompile(`t\.Ignore\("(.*)"\)`).FindAllStringSubmatch(found[0].Text, -1) {
			ignores = append(ignores, strings.Split(call[1], `", "`))
		}
		require.LessOrEqual(t, len(ignores), 3)
		require.Empty(t, searchWith(t, "restart", "", lifecycle(sync, ignores...)).Findings)
	}
}

func TestRejectionsAndRacesFailWithoutAFile(t *testing.T) {
	patch := func(ctx context.Context, c client.Client, data string) error {
		_, err := c.Do(ctx, &client.Request{
			Verb: client.Patch, Kind: kind.ConfigMap.Kind(), Namespace: "default", Name: "a",
			PatchType: types.MergePatchType, PatchData: []byte(data),
		})
		return client.IgnoreNotFound(err)
	}
	const invalid = `{"metadata":{"annotations":{"a/b/c":""}}}`
	finalize := func(lock bool) syncFunc {
		return func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
			if cm.DeletionTimestamp == nil && len(cm.Finalizers) == 0 && !lock {
				return patch(ctx, c, `{"metadata":{"finalizers":["example.com/a"]}}`)
			}
			_, err := client.For(c, kind.ConfigMap).Mutate(ctx, "default", "a", func(now *corev1.ConfigMap) error {
				now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == "example.com/a" })
				if now.DeletionTimestamp == nil {
					now.Finalizers = slices.Insert(now.Finalizers, 0, "example.com/a")
				}
				return nil
			})
			return client.IgnoreNotFound(err)
		}
	}
	for name, c := range map[string]struct {
		class, want string
		sync        syncFunc
	}{
		"swallowed": {"restart", "patch is rejected, and no", func(ctx context.Context, c client.Client, _ *corev1.ConfigMap) error {
			_ = patch(ctx, c, invalid)
			return nil
		}},
		"made up for": {"restart", "", func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
			if cm.Data != nil {
				return nil
			}
			if err := patch(ctx, c, invalid); !apierrors.IsInvalid(err) {
				return err
			}
			return patch(ctx, c, `{"data":{"a":"b"}}`)
		}},
		"repeated": {"restart", "delete fails at every reconcile", func(ctx context.Context, c client.Client, _ *corev1.ConfigMap) error {
			return client.IgnoreNotFound(client.For(c, kind.Secret).Delete(ctx, "default", "absent"))
		}},
		"race":    {"foreign-finalizer", "another client adds a finalizer just before patch ConfigMap default/a", finalize(false)},
		"no race": {"foreign-finalizer", "", finalize(true)},
	} {
		t.Run(name, func(t *testing.T) {
			found := searchWith(t, c.class, "", lifecycle(c.sync)).Findings
			if c.want == "" {
				require.Empty(t, found)
				return
			}
			require.Len(t, found, 1)
			require.Contains(t, found[0].Text, c.want)
		})
	}
}

func TestRunsLimitTheSearch(t *testing.T) {
	result, err := explore.Search(t, explore.Config{Runs: 9}, copying(retry), func(f *explore.Finding) { t.Error(f.Text) })
	require.NoError(t, err)
	require.Equal(t, 9, result.Runs)
	require.True(t, result.Incomplete)
	require.Contains(t, result.Notices[0], "the runs are used up: raise Explorer.Runs")

	_, err = explore.Search(t, explore.Config{Runs: 1}, copying(retry), func(f *explore.Finding) { t.Error(f.Text) })
	require.ErrorContains(t, err, "no fault was tried")
}
