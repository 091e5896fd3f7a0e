package unitneeds

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// released has the fields of agent.Needs that members of a level know. A release adds its level, and a feature never changes this.
var released = map[agentapi.Level]string{
	0: "Resources Policy Policy.OnLost Policy.Restart Policy.MaxStarts Policy.GraceSeconds Policy.ReportsReady Priority Preempts " +
		"Selector Agent Tolerates Gang GangSize Secrets Suspended Canceled Busy DeletionCost",
	agentapi.UnitTermsLevel: "WholeGang Spread Spread.Label Spread.Max Peers Data Data.Keep Data.GiveUpAfter Ports Ports.Name Ports.UDP " +
		"SleepAfter Timeout WaitTimeout Retry Retry.Limit Retry.ExitCodes Retry.Backoff",
	agentapi.ServingLevel: "Ports.Private DrainPeriod Tokens",
	agentapi.RestartLevel: "",
}

// levelOf returns the first level that may know a field.
func levelOf(path string) agentapi.Level {
	for level, paths := range released {
		if slices.Contains(strings.Fields(paths), path) {
			return level
		}
	}
	return agentapi.Level(len(released))
}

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
	rows := map[string]*need{}
	for i := range table {
		require.NotContains(t, rows, table[i].field)
		rows[table[i].field] = &table[i]
	}
	paths := fieldPaths(reflect.TypeFor[agent.Needs](), "")
	for _, path := range paths {
		parent, _, nested := strings.Cut(path, ".")
		if nested && rows[path] == nil && levelOf(path) == levelOf(parent) { // it came with its struct
			continue
		}
		require.Contains(t, rows, path, "add a row for Needs.%s to table", path)
		require.Equal(t, levelOf(path), rows[path].Level, "a member below the level of Needs.%s would accept and ignore it", path)
		require.LessOrEqual(t, rows[path].Level, agentapi.CurrentLevel, "raise agentapi.CurrentLevel, or no unit can use Needs.%s", path)
	}
	for path := range rows {
		require.Contains(t, paths, path)
	}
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
	ofControlPlane := []string{"WaitTimeout", "Retry", "Spread", "WholeGang"} // any agent can run such a unit
	require.LessOrEqual(t, len(table), 64, "a featureSet has a bit for each row")
	features := map[string]bool{}
	for _, row := range &table {
		t.Run(row.field, func(t *testing.T) {
			if row.Level == 0 {
				require.Zero(t, row.Feature)
				require.Nil(t, row.copy, "agents of release 81e41234 read no copies")
				return
			}
			needs := needsWith(t, row.field)
			require.NotEmpty(t, row.Name)
			require.True(t, row.isNeeded(needs))
			require.False(t, row.isNeeded(&agent.Needs{}))
			if row.Agent == "" {
				require.Nil(t, row.copy, "an earlier agent would ignore the copy")
				require.Contains(t, ofControlPlane, row.field, "name the agent's feature, or list the field in ofControlPlane")
				return
			}
			require.Contains(t, agentapi.Features(), row.Agent, "no agent would get the unit")
			require.NotContains(t, features, row.Agent, "ExtendedStatus.Required could not tell two rows apart")
			features[row.Agent] = true
			require.NotEmpty(t, row.Lack)
			requireReachesAgent(t, &row, needs)
			row.drop(needs)
			require.False(t, row.isNeeded(needs))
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
