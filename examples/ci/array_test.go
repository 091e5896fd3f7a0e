package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
)

func TestArrayRunsEachShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		fleet.Join("r1", "--cpus=8")
		applyFile(t, fleet, "tests.yaml")
		second := agenttest.WaitFor(fleet, jobs, "default", "tests-1", func(w *Work) bool { return w.Status.Available() })
		require.Equal(t, "1", containerOf(second, false).Env["CI_INDEX"])
		require.Equal(t, "1", containerOf(second, true).Env["CI_INDEX"])
		require.NotContains(t, containerOf(&Work{}, false).Env, "CI_INDEX")
		fleet.Advance(time.Second)
		require.Equal(t, 2, countRunning(t, fleet, "default"))

		array := agenttest.WaitFor(fleet, arrays, "default", "tests", isComplete)
		require.Equal(t, "0-19", array.Status.Array.SucceededIndexes)
		fleet.Advance(time.Minute)
		agenttest.WaitFor(fleet, jobs, "default", "tests-19", func(w *Work) bool { return w.Status.Ended() }) // it stays, with its log
	})
}

// Virtual time begins at midnight in UTC, so the first run is due after two and a half hours.
func TestNightlySchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := time.Now().Add(150 * time.Minute)
		nameOf := func(night int) string { return fmt.Sprint("nightly-", first.AddDate(0, 0, night).Unix()) }
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		applyFile(t, fleet, "nightly.yaml")
		outageUntil := func(night int, late time.Duration) (names []string) {
			fleet.StopControlPlane()
			time.Sleep(time.Until(first.AddDate(0, 0, night).Add(late)))
			fleet.RestartControlPlane()
			fleet.Advance(time.Minute)
			page, err := client.For(fleet.Client(), arrays).List(t.Context())
			require.NoError(t, err)
			for _, array := range page.Items {
				names = append(names, array.Name)
			}
			return names
		}
		require.Empty(t, outageUntil(0, -2*time.Minute))
		runner := fleet.Join("r1", "--cpus=2")
		array := agenttest.WaitFor(fleet, arrays, "default", nameOf(0), isComplete)
		require.WithinDuration(t, first, array.CreationTimestamp.Time, 0)
		runner.Stop()

		require.Equal(t, []string{nameOf(0)}, outageUntil(0, 30*time.Minute))
		require.Equal(t, []string{nameOf(0)}, outageUntil(1, 2*time.Hour))
		require.Equal(t, []string{nameOf(0), nameOf(3)}, outageUntil(3, 30*time.Minute))
		require.Equal(t, []string{nameOf(0), nameOf(3)}, outageUntil(4, time.Minute), "the last run has not ended")
	})
}

func TestAScheduleOfAnEarlierReleaseIsReadUnchanged(t *testing.T) {
	const stored = `{"apiVersion": "ci.example.com/v1", "kind": "Schedule", "metadata": {"name": "nightly"},
		"spec": {"cron": "30 3 * * *", "zone": "Europe/Berlin", "array": {"completions": 4, "template": {"spec": {"script": "true"}}}},
		"status": {"last": "2026-03-02T02:30:00Z"}}`
	s, err := schedules.Kind().DecodeJSON([]byte(stored), true)
	require.NoError(t, err)
	require.Empty(t, schedules.Kind().Validate(s, nil))
	written, err := json.Marshal(s)
	require.NoError(t, err)
	require.JSONEq(t, stored, string(written))
}

func TestInvalidSchedulesAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		for want, change := range map[string]func(*Schedule){
			"want five fields":           func(s *Schedule) { s.Spec.Cron = "61 * * * *" },
			"matches no date":            func(s *Schedule) { s.Spec.Cron = "0 0 30 2 *" },
			`"Berlin" is unknown`:        func(s *Schedule) { s.Spec.Zone = "Berlin" },
			"spec.array.completions":     func(s *Schedule) { s.Spec.Array.Completions = nil },
			"metadata.name":              func(s *Schedule) { s.Name = strings.Repeat("n", 53) },
			"template.spec.script":       func(s *Schedule) { s.Spec.Array.Template.Spec.Script = "" },
			"its Array would be invalid": func(s *Schedule) { s.Spec.Array.Template.Spec.CPUs = -1 },
		} {
			s := schedules.New()
			s.Namespace, s.Name, s.Spec.Cron, s.Spec.Array.Completions = "default", "nightly", "@daily", new(int32(1))
			s.Spec.Array.Template.Spec.Script = "make"
			change(s)
			_, err := client.For(fleet.Client(), schedules).Create(t.Context(), s)
			require.ErrorContains(t, err, want)
		}
	})
}

func isComplete(array *agent.Set[WorkSpec]) bool {
	return meta.IsStatusConditionTrue(array.Status.Conditions, "Complete")
}

func applyFile(t *testing.T, fleet *agenttest.Fleet, name string) {
	manifest, err := os.ReadFile(name)
	require.NoError(t, err)
	kinds, err := kind.NewSet(parts(fakeHost()).Kinds()...)
	require.NoError(t, err)
	_, err = client.Apply(t.Context(), fleet.Client(), kinds, manifest, client.InNamespace("default"))
	require.NoError(t, err)
}
