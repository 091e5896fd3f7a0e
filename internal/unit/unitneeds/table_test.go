package unitneeds

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func fieldPaths(typ reflect.Type, prefix string) (paths []string) {
	if typ.Kind() == reflect.Slice || typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct {
		return nil
	}
	for _, f := range reflect.VisibleFields(typ) {
		paths = append(paths, prefix+f.Name)
		paths = append(paths, fieldPaths(f.Type, prefix+f.Name+".")...)
	}
	return paths
}

func TestEveryFieldHasARow(t *testing.T) {
	rows := map[string]bool{}
	for i := range table {
		require.NotContains(t, rows, table[i].field)
		rows[table[i].field] = true
	}
	paths := fieldPaths(reflect.TypeFor[agent.Needs](), "")
	for _, path := range paths {
		parent, _, _ := strings.Cut(path, ".")
		require.Contains(t, rows, parent, "add a row for Needs.%s to table", path)
	}
	for path := range rows {
		require.Contains(t, paths, path)
	}
}

func TestTheLatestReleaseKnowsEveryField(t *testing.T) {
	const released = "Resources Policy Policy.OnLost Policy.Restart Policy.MaxStarts Policy.GraceSeconds Policy.ReportsReady Priority " +
		"Preempts Selector Agent Tolerates Gang GangSize Secrets Suspended Canceled Busy DeletionCost WholeGang Spread Spread.Label " +
		"Spread.Max Peers Data Data.Keep Data.GiveUpAfter Ports Ports.Name Ports.UDP Ports.Private SleepAfter Timeout WaitTimeout Retry " +
		"Retry.Limit Retry.ExitCodes Retry.Backoff DrainPeriod Tokens"
	const advice = "its members and agents would ignore a new field: have the API reject that while one runs, " +
		"as internal/unit/README.md describes"
	const resolved = " Ports.Public" // reaches no status and no agent, and that release publishes such a port too
	require.ElementsMatch(t, strings.Fields(released+resolved), fieldPaths(reflect.TypeFor[agent.Needs](), ""), advice)

	const releasedInSets = "Replicas PerAgent Template MaxSurge MaxUnavailable MinAvailable MinReadySeconds Paused " +
		"ProgressDeadlineSeconds RevisionHistoryLimit Ordered Completions MaxFailedIndexes Suspended Canceled Spare MinAwake"
	nested := func(path string) bool { return strings.Contains(path, ".") }
	inSets := slices.DeleteFunc(fieldPaths(reflect.TypeFor[agent.SetSpec[struct{}]](), ""), nested)
	require.ElementsMatch(t, strings.Fields(releasedInSets), inSets, advice)
}

// needsWith returns needs in which only one field is set, apart from the ports that several depend on.
func needsWith(t *testing.T, path string) *agent.Needs {
	needs := &agent.Needs{Ports: []agent.Port{{Name: "http"}}}
	field := reflect.ValueOf(needs).Elem()
	for name := range strings.SplitSeq(path, ".") {
		if field.Kind() == reflect.Slice {
			field = field.Index(0)
		}
		field = field.FieldByName(name)
	}
	samples := []any{
		true, time.Minute, int32(1), int64(1), "sample", []string{"sample"}, map[string]string{"zone": "a"}, agent.Resources{"cpu": 1},
		needs.Ports, []agent.Spread{{}}, agent.Data{Keep: true}, agent.Retry{Limit: 1},
	}
	at := slices.IndexFunc(samples, func(sample any) bool { return reflect.TypeOf(sample) == field.Type() })
	require.NotEqual(t, -1, at, "add a sample of %s", field.Type())
	field.Set(reflect.ValueOf(samples[at]))
	return needs
}

func TestRowsAreComplete(t *testing.T) {
	for _, row := range &table {
		t.Run(row.field, func(t *testing.T) {
			if row.needed == nil {
				require.Zero(t, row.Feature)
				require.Nil(t, row.copy, "a running unit that lacks the copy would get no warning")
				return
			}
			needs := needsWith(t, row.field)
			require.NotEmpty(t, row.Name)
			require.True(t, row.needed(needs))
			require.False(t, row.needed(&agent.Needs{}))
			requireReachesAgent(t, &row, needs)
		})
	}
}

func requireReachesAgent(t *testing.T, row *need, needs *agent.Needs) {
	var status agent.ExtendedStatus
	require.False(t, row.applied(&status))
	if row.field == "Data" || row.field == "Peers" { // controllers derive their part of the status
		return
	}
	require.True(t, Copy(&status, needs, agent.Bound))
	require.True(t, row.applied(&status), "the agent never learns the value")
	require.False(t, Copy(&status, needs, agent.Bound), "each reconcile would write the unit")
	require.True(t, Copy(&status, &agent.Needs{}, agent.Bound))
	require.False(t, row.applied(&status))
}
