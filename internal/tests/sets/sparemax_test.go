package sets_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestClaimsStayWithinMaxDuringARollout(t *testing.T) {
	testenv.Long(t)
	for _, early := range []int{0, 2, 3} {
		t.Run(fmt.Sprint(early, " claims before it"), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 10)
				f.create(spareSpec("2", 0, 3))
				claimed := f.claimMany(early)
				f.Advance(5 * time.Second)
				seen := f.observe()
				f.roll("2")
				f.Advance(time.Second)
				claimed = append(claimed, f.claimMany(3-early)...)
				_, err := f.tryClaim("", 20*time.Second, nil)
				require.ErrorIs(t, err, agent.ErrNoFreeUnit)
				f.undisturbed(claimed...)

				f.releaseClaim(claimed[0])
				require.Equal(t, "2", f.claimMany(1)[0].Spec.Version)
				require.Equal(t, 3, seen().mostUnits)
			})
		})
	}
}

func TestIdleSetAtMaxIsRolledOutAndDrained(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 10)
		spec := spareSpec("3", 0, 3)
		spec.MaxUnavailable = amount("0")
		f.create(spec)
		seen := f.observe()
		f.roll("2")
		f.await("RolloutComplete")
		f.addHost("b", 10)
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(30 * time.Second)
		require.Equal(t, map[string]int{"b/2": 3}, f.tally(hostAndVersion))
		require.Equal(t, extremes{mostUnits: 3, fewestAvailable: 2}, seen())
	})
}

func TestLoweringMaxDuringARolloutRemovesIdleUnits(t *testing.T) {
	testenv.Long(t)
	for _, next := range []string{"2", "hangs"} {
		t.Run(next, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 10)
				f.create(spareSpec("2", 0, 6))
				claimed := f.claimMany(4)
				f.Advance(5 * time.Second)
				f.roll(next)
				f.Advance(10 * time.Second)
				f.change(func(s *setSpec) { s.Spare.Max = 2 })
				require.Equal(t, 4, f.sizeAfter(3*time.Second))
				_, err := f.tryClaim("", 10*time.Second, nil)
				require.ErrorIs(t, err, agent.ErrNoFreeUnit)
				f.undisturbed(claimed...)
			})
		})
	}
}
