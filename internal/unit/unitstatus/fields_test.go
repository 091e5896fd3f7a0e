package unitstatus

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func writeWith(needs agent.Needs) Write {
	return Write{Time: atSecond(0).Time, Needs: func() (agent.Needs, error) { return needs, nil }}
}

// asReleased returns a status as a binary of release 2ca0ad0b writes it back.
func asReleased(s agent.UnitStatus) agent.UnitStatus {
	s.Keelson = new(Extended(&s))
	for _, f := range statusFields {
		if f.kept {
			f.in(&s).SetZero()
		}
	}
	omitIfEmpty(&s)
	return s
}

func TestEachFieldHasARule(t *testing.T) {
	const releasedFields = 19
	for _, f := range statusFields {
		require.NotZero(t, f.by, "add %s to rules", f.path)
		require.Equal(t, f.extended && f.index >= releasedFields, f.kept, "%s: a new field goes last, and is kept", f.path)
	}
	require.Len(t, rules, len(statusFields))
	require.LessOrEqual(t, len(statusFields), reflect.TypeFor[Fields]().Bits())
}

func TestAChangeOfAnyFieldIsSeen(t *testing.T) {
	for _, f := range statusFields {
		was := agent.UnitStatus{Phase: agent.Stopping, Agent: "a"}
		now := was
		now.Keelson = &agent.ExtendedStatus{}
		fill(f.in(&now))
		if f.path == "status.availableAt" {
			Complete(&was, &now, writeWith(agent.Needs{}))
			require.Equal(t, was, now)
			continue
		}
		changes := Changes(&was, &now, writeWith(agent.Needs{}))
		require.Equal(t, f.path, changes.Beyond(unitstate.Anyone&^f.by))
		require.Empty(t, changes.Beyond(f.by))
	}
}

func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case reflect.Struct:
		fill(v.Field(0))
	default:
		v.SetInt(1)
	}
}
