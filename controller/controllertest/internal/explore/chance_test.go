package explore_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

// every is a scenario that is rare in every nth run, and usual in the others.
func every(n int, rare, usual func(testing.TB)) func(testing.TB) {
	runs := 0
	return func(t testing.TB) {
		if runs++; runs%n == 0 {
			rare(t)
		} else {
			usual(t)
		}
	}
}

// replayingConfig has replays, and a file with the given content.
func replayingConfig(t *testing.T, file string) explore.Config {
	cfg := acceptedConfig(t)
	cfg.Replays = 3
	require.NoError(t, os.WriteFile(cfg.Accepted, []byte(file), 0o600))
	return cfg
}

// recording is a scenario that writes to annotations of a Secret whether a call has failed.
func recording(prefix string, keys ...string) func(testing.TB) {
	return calling(func(ctx context.Context, c client.Client, fails func(string) bool) error {
		values := map[string]string{}
		for _, key := range keys {
			values[key] = fmt.Sprint(prefix, fails(key))
		}
		_, err := client.For(c, kind.Secret).CreateOrUpdate(ctx, "default", "a", func(s *corev1.Secret) error {
			s.Annotations = values
			return nil
		})
		return err
	})
}

func TestNewFindingFailsOnlyIfItAlwaysReplays(t *testing.T) {
	cfg := replayingConfig(t, "state Secret after error\n")
	result, _ := acceptedSearch(t, "", cfg, losing("second"))
	require.Len(t, result.Findings, 1)
	require.Equal(t, 20, result.Findings[0].Replayed)

	for _, call := range []string{"first", "second"} { // with the accepted problem in the same run, and alone
		result, _ = acceptedSearch(t, "", cfg, every(15, losing(), losing(call)))
		require.Empty(t, result.Findings, call)
		require.Len(t, result.Advisories, 1, call)
		require.Contains(t, result.Advisories[0].Text, "ServiceAccount")
	}

	require.NoError(t, os.Remove(cfg.Accepted))
	result, _ = acceptedSearch(t, "", cfg, every(15, losing(), losing("second")))
	require.Len(t, result.Findings, 2, "nothing has been accepted yet")
}

func TestAcceptedRaceDoesNotHideANewBugInItsReplays(t *testing.T) {
	scenario := func(raced bool) func(testing.TB) {
		return func(t testing.TB) {
			var failed atomic.Bool
			calling(func(ctx context.Context, c client.Client, fails func(string) bool) error {
				if failed.Store(fails("call")); failed.Load() && raced {
					return nil
				}
				return annotate(ctx, c, kind.Secret, "x")
			})(t)
			explore.From(t).Step("wait", func() {})
			require.False(t, failed.Load(), "the call is lost")
		}
	}
	result, _ := acceptedSearch(t, "", replayingConfig(t, "state Secret after error\n"), every(11, scenario(true), scenario(false)))
	require.Len(t, result.Findings, 1)
	require.Less(t, result.Findings[0].Replayed, result.Findings[0].Replays)
}

func TestSymptomThatIsAcceptedAfterAFaultIsAcceptedAfterPairs(t *testing.T) {
	for _, cause := range []string{"restart", "restart and lag", "any fault"} {
		cfg := replayingConfig(t, "state Secret after error\nstate ServiceAccount after "+cause)
		cfg.Pairs = 20
		result, _ := acceptedSearch(t, "", cfg, losing("second", "fallback"))
		require.Empty(t, result.Findings, cause)
		require.Empty(t, result.Advisories, cause)

		cfg.Pairs, cfg.Replays = -1, -1
		result, _ = acceptedSearch(t, "", cfg, losing("second"))
		require.Equal(t, cause == "any fault", len(result.Findings) == 0, cause)
	}
}

func TestUpdateAcceptsARaceAfterAnyFault(t *testing.T) {
	failures := 0
	scenario := calling(func(ctx context.Context, c client.Client, fails func(string) bool) error {
		if fails("call") {
			if failures++; failures == 1 {
				return nil
			}
		}
		return annotate(ctx, c, kind.Secret, "x")
	})
	cfg := replayingConfig(t, "")
	_, file := acceptedSearch(t, "1", cfg, scenario)
	require.True(t, strings.HasSuffix(file, "\nstate Secret after any fault\n"), file)
	require.NotContains(t, file, "after error")
	_, again := acceptedSearch(t, "1", cfg, losing())
	require.Equal(t, file, again, "the entry stays as long as its symptom occurs")
}

func TestFieldThatTheUpdateCouldNotCompareIsAccepted(t *testing.T) {
	cfg := replayingConfig(t, "")
	_, file := acceptedSearch(t, "1", cfg, every(2, recording("x", "key"), recording("y", "key")))
	require.True(t, strings.HasSuffix(file, "\nvaries Secret metadata.annotations.key\n"), file)
	result, _ := acceptedSearch(t, "", cfg, recording("x", "key"))
	require.Empty(t, result.Findings)
	require.Empty(t, result.Notices)

	cfg.Replays = -1
	result, _ = acceptedSearch(t, "", cfg, recording("x", "key", "other"))
	require.Len(t, result.Findings, 1)
}

func TestUpdateCoversCasesJustBeyondTheRuns(t *testing.T) {
	cfg := acceptedConfig(t)
	cfg.Runs = 6
	result, _ := acceptedSearch(t, "", cfg, losing("second"))
	require.Len(t, result.Findings, 1, "the second finding is out of reach")
	acceptedSearch(t, "1", cfg, losing("second"))
	cfg.Runs++
	result, _ = acceptedSearch(t, "", cfg, losing("second"))
	require.Empty(t, result.Findings)
	require.Equal(t, 2, result.Accepted)
}

func TestRareFailureWithoutFaultsDoesNotEndTheSearch(t *testing.T) {
	panicked := false
	scenario := calling(func(ctx context.Context, c client.Client, _ func(string) bool) error {
		if !panicked {
			panicked = true
			panic("broken")
		}
		return annotate(ctx, c, kind.Secret, "x")
	})
	result, _ := acceptedSearch(t, "", replayingConfig(t, ""), scenario)
	require.Empty(t, result.Findings)
	require.Len(t, result.Advisories, 1)
	require.Positive(t, result.Singles)
}
