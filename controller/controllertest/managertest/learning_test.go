package managertest_test

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest/testdata/lamp"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const lampSample = "{apiVersion: example.com/v1, kind: Lamp, metadata: {name: desk}, spec: {color: white, watts: 40}}"

// lampOperator moves the test to a module with the operator's source, because a search does not read Keelson's own.
func lampOperator(t *testing.T, bug string, classes ...string) managertest.Operator {
	code, err := os.ReadFile("testdata/lamp/lamp.go")
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("lamp.go", code, 0o600))
	require.NoError(t, os.WriteFile("go.mod", []byte("module "+reflect.TypeFor[lamp.Spec]().PkgPath()), 0o600))
	add := func(m *controller.Manager) error {
		r := lamp.Reconciler{Client: m.Client(), Bug: bug}
		_, err := controller.New(m, "lamps", r, controller.Config{}, controller.For(lamp.Lamps))
		return err
	}
	return managertest.Operator{
		Cluster:  keelson.Config{Kinds: []*kind.Kind{lamp.Lamps.Kind()}},
		Samples:  []string{tempFile(t, lampSample)},
		Main:     managertest.Controllers(controller.ManagerConfig{}, add),
		Explorer: controllertest.Explorer{Only: classes, Pairs: -1, Replays: -1, Accepted: filepath.Join(t.TempDir(), "accepted.txt")},
	}
}

// TestCoverageGuidesAndIsReported needs this flag for its main part, and comes first because the coverage only rises:
//
//	-coverpkg ./testdata/lamp
func TestCoverageGuidesAndIsReported(t *testing.T) {
	testenv.Long(t)
	operator := lampOperator(t, "silent combination", "edit", "child-metadata")
	operator.Values = map[string][]any{"spec.watts": {}, "metadata.annotations.example.com/timer": {}}
	report := operator.Search(t)
	if testing.CoverMode() == "" {
		require.Contains(t, report.String(), "add -coverpkg")
		return
	}
	require.Len(t, report.Findings, 1, report)
	require.Regexp(t, `\d\d% of the reconcilers' statements ran \(\d+ of \d+\); the largest branches that did not:
  lamp/lamp.go:\d+ \(7\): unless lamp.Annotations\[timerKey\] != "night"
  lamp/lamp.go:\d+ \(3\): if len\(lamp.Finalizers\) == 7(\n|$)`, report.String())
	require.NotContains(t, report.String(), "burnt")
}

// TestCoverageIsOfEachSearch needs the same flag.
func TestCoverageIsOfEachSearch(t *testing.T) {
	testenv.Long(t)
	operator := lampOperator(t, "", "foreground")
	timed := strings.Replace(lampSample, "name: desk", "name: desk, annotations: {example.com/timer: night}", 1)
	for _, sample := range []string{lampSample, timed} {
		operator.Samples = []string{tempFile(t, sample)}
		report := operator.Search(t).String()
		isMissed := strings.Contains(report, `unless lamp.Annotations[timerKey] != "night"`)
		require.Equal(t, testing.CoverMode() != "" && sample != timed, isMissed, report)
	}
}

func TestInputsAreLearnedFromTheCode(t *testing.T) {
	testenv.Long(t)
	const timer = `metadata.annotations.example.com/timer#="night"`
	for bug, c := range map[string]struct {
		classes []string
		replay  string
	}{
		"child":       {classes: []string{"child-metadata"}, replay: "seed=0;input=child-metadata labels state=burnt"},
		"number":      {classes: []string{"edit"}, replay: "seed=0;input=edit spec.watts#=9001"},
		"combination": {classes: []string{"edit"}, replay: `seed=0;input=edit spec.color#="amber" & ` + timer},
		"fault":       {classes: []string{"edit", "error"}, replay: timer + " once;step=recreate;error@2:"},
	} {
		t.Run(bug, func(t *testing.T) {
			operator := lampOperator(t, bug, c.classes...)
			operator.Values = map[string][]any{"metadata.labels": {}, "metadata.annotations.example.com/dimmer": {}}
			if bug != "number" {
				operator.Values["spec.watts"] = nil
			}
			report := operator.Search(t)
			require.Len(t, report.Findings, 1, report)
			require.Contains(t, report.Findings[0].Replay, c.replay)

			operator.Explorer.Replay = report.Findings[0].Replay
			require.Len(t, operator.Search(t).Findings, 1)
		})
	}
}
