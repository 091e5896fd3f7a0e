package unitstatus

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func TestCopiesOfNeedsBelongToTheBinding(t *testing.T) {
	needs := agent.Needs{Ports: []agent.Port{{Name: "http"}}}
	for _, field := range reflect.ValueOf(&needs).Elem().Fields() {
		for _, sample := range []any{true, time.Minute, int32(1), int64(1), "sample", []string{"sample"}} {
			if field.Type() == reflect.TypeOf(sample) {
				field.Set(reflect.ValueOf(sample))
			}
		}
	}
	s, copies := &agent.UnitStatus{Phase: agent.Bound}, 0
	copyNeeds(s, &needs)
	for _, f := range statusFields {
		if f.extended && !f.in(s).IsZero() {
			require.Equal(t, unitstate.ControlPlane, f.by, "an agent could change its own %s", f.path)
			require.True(t, f.untilUnbound && f.untilEnded, "%s would outlast the binding", f.path)
			copies++
		}
	}
	require.GreaterOrEqual(t, copies, 5)
}
