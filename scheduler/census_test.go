package scheduler

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
)

func requireExactCensus(t *testing.T, target *Target) {
	var successors int64
	byKin := map[placement.Kin]int64{}
	for _, u := range target.Units {
		byKin[private.Of(u).Kin]++
		if u.Predecessor != "" {
			successors++
		}
	}
	delete(byKin, placement.Kin{})
	require.Equal(t, byKin, maps.Collect(private.Of(target).Census.ByKin()))
	require.Equal(t, successors, private.Of(target).Census.Successors)
}

func TestTheCensusFollowsTheUnitsOfATarget(t *testing.T) {
	random, l, c := rand.New(rand.NewPCG(1, 2)), newLineage(), newCache()
	kins := []placement.Kin{{}, {Set: "s", Generation: "1"}, {Set: "s", Generation: "2"}, {Set: "t", Group: "g"}, {Group: "g"}}
	var versions []*Target
	for range 1000 {
		name := fmt.Sprint(random.IntN(2))
		offer := NewTarget(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}})
		u := l.unit(types.UID(fmt.Sprint(random.IntN(12))), []types.UID{"", "", "old"}[random.IntN(3)], 1, 1, 0)
		private.Of(u).Kin = kins[random.IntN(len(kins))]
		switch random.IntN(8) {
		case 0:
			c.setTarget(offer)
		case 1:
			c.removeTarget(name)
		case 2:
			c.remove(u.key)
		default:
			c.place(u, name, false)
		}
		for _, target := range c.targets {
			versions = append(versions, target, withoutUnits(target), new(groups).strip(target))
		}
	}

	for _, target := range versions { // only now, since no later change may alter them
		requireExactCensus(t, target)
	}
}

func TestAChangeOfATargetVisitsNoOtherUnit(t *testing.T) {
	l := newLineage()
	assumed, bound := l.unit("new", "", 0, 1, 0), l.unit("new", "", 1, 1, 0)
	crowded := &Target{Units: make([]*Unit, 1000)} // a visit of any panics
	require.EqualValues(t, 1, crowded.With(assumed).replace(assumed, bound).Requested.Memory)
}

func TestACallersUnitIsOnlyTried(t *testing.T) {
	s, err := New(nil, nil, Config{})
	require.NoError(t, err)
	asked, v := s.unit(&corev1.Pod{})
	require.Nil(t, v)
	require.True(t, asked.Tried)

	queued, v := s.unitOf(s.kinds[0], &corev1.Pod{})
	require.Nil(t, v)
	require.False(t, queued.Tried)
}
