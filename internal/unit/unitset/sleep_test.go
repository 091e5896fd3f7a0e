package unitset

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// planWaking plans a successorCase whose agents do not prepare units, and returns the units that it removes.
func planWaking(shape, a, b string, change func(*snapshot)) (p *plan, removed string) {
	c := successorCase{units: map[string]string{"a": a + " plain", "b": b + " plain"}, change: change}
	s := c.snapshot(shape == "perAgent")
	s.set.Status.History[len(s.set.Status.History)-1].Proven = true // otherwise a perAgent set spares every unit that has just gone down
	if shape == "ordered" {
		s.set.Spec.Ordered, s.set.Status.InitializedReplicas = true, 2
		for index, m := range s.members {
			m.unit.SetName(memberName(s.set, index))
		}
	}
	p = classifyAndDecide(s)
	for _, m := range p.removals {
		removed += string(m.unit.GetUID())
	}
	return p, removed
}

func withoutRollout(s *snapshot) {
	s.set.Spec.Template = s.set.Status.History[0].Template
	s.set.Status = status{Revision: 1, StableRevision: 1, History: s.set.Status.History[:1]}
}

func TestRolloutsAndDrainsWaitForAWakingUnit(t *testing.T) {
	for name, c := range map[string]struct {
		traits          string
		later, deadline int32
		patience        int32 // 0 if the unit is removed
	}{
		"queued":           {traits: "unbound", patience: 3},
		"bound":            {patience: 58},
		"not ready yet":    {traits: "running", later: 57, patience: 1},
		"a short deadline": {deadline: 20, patience: 3},
		"never ready":      {traits: "running", later: 58},
		"never placed":     {traits: "unbound", later: 3},
		"failing":          {traits: "failing"},
		"a clock set back": {later: -600},
	} {
		for _, scenario := range []string{"plain", "perAgent", "ordered", "plain drain", "perAgent drain", "ordered drain"} {
			t.Run(name+"/"+scenario, func(t *testing.T) {
				shape, drains := strings.CutSuffix(scenario, " drain")
				p, removed := planWaking(shape, "waking "+c.traits, "", func(s *snapshot) {
					s.now, s.set.Spec.ProgressDeadlineSeconds = s.now.Add(seconds(c.later)), c.deadline
					if drains {
						withoutRollout(s)
						s.members[0].departure = evacuates
					}
					if drains && s.set.Spec.PerAgent {
						s.machines[0] = machine{name: "a", online: true, evacuated: true}
					}
				})
				if c.patience == 0 {
					require.Equal(t, "a", removed)
					return
				}
				require.Empty(t, removed)
				require.Equal(t, seconds(c.patience), p.again)
				if !drains {
					require.Contains(t, meta.FindStatusCondition(p.status.Conditions, agentapi.Progressing).Message, "stays while it wakes")
				}
			})
		}
	}
}

func TestRolloutsWaitForAUnitThatStopsToSleep(t *testing.T) {
	for _, shape := range []string{"plain", "perAgent", "ordered"} {
		_, removed := planWaking(shape, "stopsToSleep", "", func(*snapshot) {})
		require.Empty(t, removed, shape)
	}
}

// The busy unit b takes up the surge, so no further successor can start while a stays.
func TestAPoolReplacesItsLastIdleUnitWhileTheSuccessorsSleep(t *testing.T) {
	for traits, removed := range map[string]string{"asleep": "a", "queued": ""} {
		c := successorCase{units: map[string]string{"a": "plain", "b": "plain busy", "one": "asleep", "two": traits}, remove: removed}
		c.change = func(s *snapshot) {
			spec := &s.set.Spec
			spec.Replicas, spec.Spare = nil, &agent.Spare{Units: intstr.FromInt32(2), Max: 10}
			spec.MaxSurge, spec.MaxUnavailable = new(intstr.FromInt32(1)), new(intstr.FromInt32(0))
		}
		t.Run(traits, func(t *testing.T) { c.check(t, false) })
	}
}

func TestAWokenUnitCountsOnceItIsReady(t *testing.T) {
	for _, shape := range []string{"plain", "perAgent", "ordered"} {
		for _, later := range []time.Duration{0, 2 * time.Minute} {
			p, removed := planWaking(shape, "waking running ready", "", func(s *snapshot) {
				s.now, s.set.Spec.MinReadySeconds, s.set.Spec.MinAvailable = s.now.Add(later), 300, new(intstr.FromInt32(2))
			})
			require.Empty(t, removed, shape)
			require.EqualValues(t, 2, p.status.AvailableReplicas, shape)
		}
	}
}

func TestScalingDownWithAWakingUnit(t *testing.T) {
	for _, c := range []struct{ shape, a, b, removed string }{
		{"plain", "waking", "asleep", "b"},
		{"plain", "waking unbound", "unready", "b"},
		{"plain", "", "waking", "b"},
		{"plain", "", "waking busy", "a"},
		{"ordered", "unready", "waking", ""},
		{"ordered", "waking", "", ""},
	} {
		_, removed := planWaking(c.shape, c.a, c.b, func(s *snapshot) {
			withoutRollout(s)
			s.set.Spec.Replicas = new(int32(1))
		})
		require.Equal(t, c.removed, removed, "%+v", c)
	}
}
