package agents

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestWarningThatABoundUnitStays(t *testing.T) {
	stays := []string{"the unit stays on a until it is evicted"}
	for name, c := range map[string]struct {
		now  agent.Needs
		want []string
	}{
		"a selector":        {now: agent.Needs{Selector: map[string]string{"zone": "b"}}, want: stays},
		"a toleration":      {now: agent.Needs{Tolerates: []string{"spot"}}, want: stays},
		"an empty selector": {now: agent.Needs{Selector: map[string]string{}}},
		"its own agent":     {now: agent.Needs{Agent: "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			bound := &agent.UnitStatus{Phase: agent.Bound, Agent: "a"}
			require.Equal(t, c.want, deferredChanges(nil, bound, &agent.Needs{}, &c.now))
		})
	}
}
