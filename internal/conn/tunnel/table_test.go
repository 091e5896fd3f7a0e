package tunnel

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReserve(t *testing.T) {
	type state struct {
		key, epoch        string
		spare, busy, late bool
	}
	busy := func(key, epoch string) state { return state{key: key, epoch: epoch, busy: true} }
	spare := state{key: "b", epoch: "1", spare: true}
	for name, c := range map[string]struct {
		limit        int
		before       []state
		added        state
		code, closed int
	}{
		"a sole tunnel replaces another": {1, []state{busy("a", "")}, busy("a", ""), 0, 1},
		"a sole tunnel cuts no other":    {1, []state{busy("a", "1")}, busy("a", ""), 0, 0},
		"one for each epoch":             {9, []state{busy("a", "1")}, busy("a", "1"), http.StatusConflict, 0},
		"a late one keeps its streams":   {9, []state{{key: "a", epoch: "1", busy: true, late: true}}, busy("a", "1"), 0, 0},
		"an idle one is replaced":        {9, []state{{key: "a", epoch: "1"}}, busy("a", "2"), 0, 1},
		"at the limit":                   {1, []state{busy("b", "1")}, busy("a", "1"), http.StatusTooManyRequests, 0},
		"a spare gives way":              {1, []state{spare}, busy("a", "1"), 0, 1},
		"but not to a spare":             {1, []state{spare}, state{key: "a", epoch: "1", spare: true}, http.StatusTooManyRequests, 0},
		"a machine has few": {
			9, []state{busy("a", "1"), busy("a", "2"), busy("a", "3"), busy("a", "4")}, busy("a", "5"), http.StatusConflict, 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			tb, closed := &table{limit: c.limit, byKey: map[string][]*tunnel{}}, 0
			reserve := func(s state) (code int) {
				added := &tunnel{Owner: Owner{Key: s.key}, offer: offer{epoch: s.epoch, spare: s.spare}, close: func() { closed++ }}
				if s.busy {
					added.streams = 1
				}
				if s.late {
					added.awaited.Store(new(time.Time))
				}
				if r := tb.reserve(added); r != nil {
					return r.code
				}
				return 0
			}
			for _, s := range c.before {
				require.Zero(t, reserve(s))
			}
			require.Equal(t, c.code, reserve(c.added))
			require.Equal(t, c.closed, closed)
			require.Len(t, tb.all(), tb.count)
		})
	}
}
