package unitset

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestBudgetKeepsAnOldUnitWhoseProofLacksOnlyAHealthyAgent(t *testing.T) {
	for name, tt := range map[string]struct {
		minReady, readyFor, minAvailable int32
		removed                          bool
	}{
		"the default proof":       {readyFor: 900, minAvailable: 2},
		"after minReadySeconds":   {minReady: 5, readyFor: 900, minAvailable: 2},
		"within minReadySeconds":  {minReady: 5, readyFor: 2, minAvailable: 2, removed: true},
		"the budget can spare it": {minReady: 5, readyFor: 900, minAvailable: 1, removed: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := successorCase{units: map[string]string{"a": "plain stale", "b": "plain"}}
			s := c.snapshot(false)
			s.set.Spec.MinReadySeconds, s.set.Spec.MinAvailable = tt.minReady, new(intstr.FromInt32(tt.minAvailable))
			s.health = map[string]health{"a": unhealthy}
			a := s.members[0]
			a.proof, a.confirmed, a.status.AvailableAt = 5*time.Second, true, secondsAgo(tt.readyFor)

			classifyAndDecide(s)
			require.Equal(t, proving, a.class)
			require.Equal(t, tt.removed, a.removed())
		})
	}
}
