package sets_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// cordon applies to the host a.
func (f *farm) cordon(cordoned bool) {
	_, err := client.For(f.Client(), hosts).Mutate(f.t.Context(), "", "a", func(h *host) error {
		h.Labels[agentapi.CordonLabel] = strconv.FormatBool(cordoned)
		return nil
	})
	require.NoError(f.t, err)
	synctest.Wait()
}

func TestCordonKeepsOnlyNewUnitsAway(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 5)
		f.create(withData(setSpec{}))
		busy := f.running()[0]
		f.setBusy(true, busy)
		f.cordon(true)
		f.change(func(s *setSpec) { s.Replicas = new(int32(2)) })
		f.Advance(time.Minute)
		f.undisturbed(busy)

		a.Stop() // as for an upgrade
		a.Restart()
		f.Advance(time.Minute)
		f.undisturbed(busy)
		require.Equal(t, map[string]int{"a": 1, "": 1}, f.tally(hostOf))

		f.cordon(false)
		f.await("RolloutComplete")
	})
}

func withData(spec setSpec) setSpec {
	spec.Template.Spec.Needs.Data.Keep = true
	return spec
}

func TestCordonLetsUnitsWake(t *testing.T) {
	for want, spec := range map[string]setSpec{"a": withData(setSpec{}), "b": {}} {
		t.Run("on "+want, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHostThatRuns("a", 50, runListening)
				spec.Replicas = new(int32(2))
				sleepers := f.createSleepers(spec)
				f.cordon(true)
				f.keepAwake(sleepers[0])
				f.addHostThatRuns("b", 1, runListening)
				f.keepAwake(sleepers[1])
				require.Equal(t, want, f.reread(sleepers[1]).Status.Agent)
			})
		})
	}
}

func TestCordonedUnitsAreClaimedLast(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 3)
		f.addHost("b", 3)
		f.create(setSpec{Replicas: new(int32(6))})
		f.cordon(true)
		for i, want := range []string{"b", "b", "b", "a"} {
			require.Equal(t, want, f.claim(strconv.Itoa(i), nil).Status.Agent)
		}
	})
}

func TestCordonLetsSetsReplaceWhatBelongsThere(t *testing.T) {
	for name, spec := range map[string]setSpec{"ordered": withData(setSpec{Ordered: true}), "per agent": {PerAgent: true}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 5)
				f.create(spec)
				f.cordon(true)
				f.roll("2")
				f.await("RolloutComplete")
				require.Equal(t, map[string]int{"a/2": 1}, f.tally(hostAndVersion))
			})
		})
	}
}

func TestARolloutNamesTheCordonThatBlocksIt(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{})
		f.cordon(true)
		f.roll("2")
		f.Advance(10 * time.Second)
		require.Regexp(t, `; web-\w+ waits for an agent`, message(f.set(), "Progressing"))
		f.Advance(2 * time.Minute)
		require.Regexp(t, `; web-\w+ waits for an agent: .*cordoned`, message(f.set(), "Progressing"))
	})
}
