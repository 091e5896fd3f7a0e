package command

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func TestANewSetIsDownOnlyAfterItsDeadline(t *testing.T) {
	set := &anySet{}
	set.Status.DesiredReplicas = 1
	assert.False(t, servesNothing(set))
	set.Status.Conditions = []metav1.Condition{{Type: agentapi.Stalled, Status: metav1.ConditionTrue}}
	assert.True(t, servesNothing(set))
	set.Status.Conditions, set.Status.StableRevision = nil, 1
	assert.True(t, servesNothing(set), "it has been rolled out before")
}

func TestAWakingUnitIsNoOutage(t *testing.T) {
	woken, stop := metav1.Now(), &agent.Stop{Reason: unitstate.ReasonAsleep}
	s := &agent.UnitStatus{Phase: agent.Running, Agent: "a", QueuedAt: &woken, Keelson: &agent.ExtendedStatus{LastStop: stop}}
	assert.True(t, restsOrWakes(s, woken.Add(time.Second)))
	assert.False(t, restsOrWakes(s, woken.Add(time.Hour)))
	stop.Reason = unitstate.ReasonProbeFailed
	assert.False(t, restsOrWakes(s, woken.Add(time.Second)))
}

func TestAStandInAndAStopForSleepAreNoOutage(t *testing.T) {
	reasons := map[agent.Phase]string{agent.Bound: unitstate.ReasonStandIn, agent.Running: unitstate.ReasonStoppingToSleep}
	for phase, reason := range reasons {
		assert.True(t, restsOrWakes(&agent.UnitStatus{Phase: phase, Reason: reason}, time.Now()))
		assert.False(t, restsOrWakes(&agent.UnitStatus{Phase: phase, Reason: reason, AgentLost: true}, time.Now()))
	}
}
