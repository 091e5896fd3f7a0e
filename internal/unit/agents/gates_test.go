package agents

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
)

func TestEachGateIsExplained(t *testing.T) {
	type extended = agent.ExtendedStatus
	lost := &agent.DataStatus{Unavailable: "its data is lost"}
	for want, c := range map[string]struct {
		status extended
		needs  agent.Needs
	}{
		"":                       {},
		"the unit was suspended": {needs: agent.Needs{Suspended: true}},
		"it is in a back-off":    {status: extended{RetryAt: new(metav1.Now())}},
		"its data is lost":       {status: extended{Data: lost}},
		awaitedGang:              {status: extended{GangFence: 1}},

		"it is asleep until a connection wakes it; its data is lost": {status: extended{Asleep: true, Data: lost}},
		"the control plane has yet to look up its data":              {needs: agent.Needs{Data: agent.Data{Keep: true}}},
		"the control plane has yet to assign it to its peers":        {needs: agent.Needs{Peers: true}},
		"it gets its index when the gang g has 3 members": {
			status: extended{Group: "g"}, needs: agent.Needs{Peers: true, Gang: "g", GangSize: 3},
		},
	} {
		unit, s := &corev1.Pod{}, &agent.UnitStatus{Phase: agent.Waiting, Keelson: &c.status}
		require.Equal(t, want, whyGated(unit, s, &c.needs))
		require.Equal(t, want == "", len(podOf(unit, s, &c.needs).Spec.SchedulingGates) == 0, want)
	}
}
