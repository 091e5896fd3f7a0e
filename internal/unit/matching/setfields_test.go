package matching

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// released has the fields of agent.SetSpec that members of a level know. A release adds its level, and a feature never changes this.
var released = map[agentapi.Level]string{
	0: "Replicas PerAgent Template Template.Metadata Template.Metadata.Labels Template.Metadata.Annotations Template.Spec MaxSurge " +
		"MaxUnavailable MinAvailable MinReadySeconds Paused ProgressDeadlineSeconds RevisionHistoryLimit",
	agentapi.UnitTermsLevel: "Ordered Completions MaxFailedIndexes Suspended Canceled Spare Spare.Units Spare.Min Spare.Max " +
		"Spare.ScaleDownSeconds",
	agentapi.ServingLevel: "",
	agentapi.RestartLevel: "MinAwake",
}

// onlyWith has the fields that are valid only together with another one, whose row stands for them.
var onlyWith = map[string]string{"MaxFailedIndexes": "Completions", "Suspended": "Completions", "Canceled": "Completions"}

// levelOf returns the first level that may know a field.
func levelOf(path string) agentapi.Level {
	for level, paths := range released {
		if slices.Contains(strings.Fields(paths), path) {
			return level
		}
	}
	return agentapi.Level(len(released))
}

// fieldsOf returns the row that each field of a struct of package agent would have, including the nested ones.
func fieldsOf(typ reflect.Type, goPrefix, jsonPrefix string) (fields []setField) {
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct || typ.PkgPath() != reflect.TypeFor[agent.Needs]().PkgPath() {
		return nil
	}
	for _, f := range reflect.VisibleFields(typ) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		row := setField{goPath: goPrefix + f.Name, jsonPath: jsonPrefix + name, level: levelOf(goPrefix + f.Name)}
		fields = append(fields, row)
		fields = append(fields, fieldsOf(f.Type, row.goPath+".", row.jsonPath+".")...)
	}
	return fields
}

func TestEveryFieldOfASetHasARow(t *testing.T) {
	var want []setField
	for _, f := range fieldsOf(reflect.TypeFor[agent.SetSpec[struct{}]](), "", "") {
		require.LessOrEqual(t, f.level, agentapi.CurrentLevel, "raise agentapi.CurrentLevel, or no set can use %s", f.jsonPath)

		// A field needs no row if every release has it, or if it came together with a field that it depends on.
		requires := onlyWith[f.goPath]
		if dot := strings.LastIndex(f.goPath, "."); dot >= 0 {
			requires = f.goPath[:dot]
		}
		covered := requires != "" && levelOf(requires) == f.level
		if f.level > 0 && !covered {
			want = append(want, f)
		}
	}
	require.ElementsMatch(t, want, setFields[:], "without its row in setFields, an earlier member would accept a field and ignore it")
}
