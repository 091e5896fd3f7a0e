package sets_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func spareSpec(units string, least, most int32) setSpec {
	return setSpec{Spare: &agent.Spare{Units: *amount(units), Min: least, Max: most}}
}

func (f *farm) claimMany(n int) (all []*server) {
	for range n {
		s, err := f.tryClaim("", 10*time.Second, nil)
		require.NoError(f.t, err)
		all = append(all, s)
	}
	return all
}

func (f *farm) sizeAfter(d time.Duration) int {
	f.Advance(d)
	return len(f.servers())
}

func TestSpareNumber(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 20)
		require.EqualValues(t, 4, f.create(spareSpec("2", 4, 7)).Status.DesiredReplicas)
		claimed := f.claimMany(3)
		require.Equal(t, 5, f.sizeAfter(5*time.Second))
		f.RestartControlPlane()
		claimed = append(claimed, f.claimMany(4)...)
		_, err := f.tryClaim("", 10*time.Second, nil)
		require.ErrorContains(t, err, "it has reached spare.max")
		require.Equal(t, 7, f.sizeAfter(0))
		require.Contains(t, f.await("RolloutComplete").Status.Conditions[1].Message, "spare.max is 7, which leaves 0 spare units")
		for _, s := range claimed {
			f.releaseClaim(s)
		}
		require.Equal(t, 4, f.sizeAfter(5*time.Second))
	})
}

func TestSpareShareDoesNotFlap(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 20)
		f.create(spareSpec("50%", 0, 20))
		claimed := f.claimMany(4)
		require.Equal(t, 8, f.sizeAfter(5*time.Second))
		before := f.servers()
		for _, s := range claimed[1:] {
			f.releaseClaim(s)
		}
		require.Equal(t, 5, f.sizeAfter(30*time.Second))
		f.RestartControlPlane()
		require.Equal(t, 5, f.sizeAfter(20*time.Second))
		known := map[string]bool{}
		for _, s := range before {
			known[s.Name] = true
		}
		for _, s := range f.servers() {
			require.True(t, known[s.Name], "a surplus was created")
		}
		require.Equal(t, 2, f.sizeAfter(15*time.Second))
		require.Nil(t, f.claimedSet().Status.SurplusSince)
	})
}

func TestSparesAreRolledOutAndReplacedOnLostAgents(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 30)
		spec := spareSpec("2", 0, 30)
		spec.ProgressDeadlineSeconds = 60
		f.create(spec)
		claimed := f.claimMany(10)
		f.roll("hangs")
		f.Advance(5 * time.Second)
		claimed = append(claimed, f.claimMany(4)...) // the stable template refills the pool, although most units are available
		f.roll("2")
		f.await("WaitingForBusyUnits")
		require.Equal(t, map[string]int{"1": 14, "2": 3}, f.tally(version)) // with a surge of one
		require.Equal(t, 17, f.sizeAfter(3*time.Minute))
		f.undisturbed(claimed...)
		for _, s := range claimed {
			f.releaseClaim(s)
		}
		f.await("RolloutComplete")

		f.change(func(s *setSpec) { s.Template.Spec.Needs.Policy.OnLost = agent.Stay })
		f.await("RolloutComplete")
		f.addHost("b", 30)
		a.Cut()
		f.Advance(2 * time.Minute)
		require.Equal(t, map[string]int{"a": 2, "b": 2}, f.tally(hostOf))
	})
}

func TestSparesShrinkWhileOldUnitsAreClaimed(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 30)
		f.create(spareSpec("6", 0, 30))
		claimed := f.claimMany(6)
		f.roll("2")
		f.await("WaitingForBusyUnits")
		f.change(func(s *setSpec) { s.Spare.Units = *amount("1") })
		f.Advance(2 * time.Minute)
		require.Equal(t, map[string]int{"1": 6, "2": 2}, f.tally(version)) // with a surge of one
		all := f.servers()
		f.Advance(2 * time.Minute)
		f.undisturbed(append(all, claimed...)...)
	})
}

func TestInvalidSpares(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		all := client.For(f.Client(), sets)
		with := func(change func(*setSpec)) setSpec {
			spec := spareSpec("1", 0, 5)
			change(&spec)
			return spec
		}
		for want, spec := range map[string]setSpec{
			`spare.units: Invalid value: "0"`:    spareSpec("0", 0, 5),
			`spare.units: Invalid value: "100%"`: spareSpec("100%", 0, 5),
			"must be at most spare.max":          spareSpec("6", 0, 5),
			"spare.max: Invalid value: 0":        spareSpec("1", 0, 0),
			"spare.min: Invalid value: 6":        spareSpec("1", 6, 5),
			"spare.scaleDownSeconds":             with(func(s *setSpec) { s.Spare.ScaleDownSeconds = -1 }),
			"remove replicas":                    with(func(s *setSpec) { s.Replicas = new(int32(2)) }),
			"cannot be combined with perAgent":   with(func(s *setSpec) { s.PerAgent = true }),
			"ordered or":                         with(func(s *setSpec) { s.Ordered = true }),
			"or completions":                     with(func(s *setSpec) { s.Completions = new(int32(3)) }),
		} {
			_, err := all.Create(t.Context(), newSet(spec))
			require.ErrorContains(t, err, want)
		}
		f.submit(spareSpec("1", 0, 5))
		require.ErrorContains(t, all.Scale(t.Context(), "default", "web", 3), "cannot be scaled")
		patched, err := all.Patch(t.Context(), "default", "web", types.MergePatchType, []byte(`{"spec":{"spare":null,"replicas":1}}`))
		require.NoError(t, err)
		require.Nil(t, patched.Spec.Spare)
		require.Equal(t, 1, f.sizeAfter(time.Second))
		f.change(func(s *setSpec) { s.Spare, s.Replicas = nil, new(int32(2)) })
		require.Equal(t, 2, f.sizeAfter(time.Second))
	})
}

func TestALargeSetIsRefilledWithoutAList(t *testing.T) {
	testenv.Long(t)
	var lists atomic.Int32
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 100, func(ctx context.Context, task *agent.Task[*server]) error {
			_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
			<-ctx.Done()
			return nil
		})
		f.create(spareSpec("60", 0, 70))
		f.Advance(time.Second)
		require.Positive(t, lists.Swap(0))
		var claimed []*server
		for i := range 12 {
			claimed = append(claimed, f.claim("", nil))
			require.Equal(t, min(61+i, 70), f.sizeAfter(time.Millisecond))
		}
		for i, s := range claimed[:4] {
			f.releaseClaim(s)
			require.Equal(t, min(70, 71-i), f.sizeAfter(time.Millisecond))
		}
		require.Equal(t, 68, f.sizeAfter(time.Minute))
		require.Zero(t, lists.Load())
		require.EqualValues(t, 68, f.claimedSet().Status.DesiredReplicas)
	}, func(cfg *controlplane.Config) {
		policy := &audit.Policy{Rules: []audit.Rule{{Level: audit.LevelMetadata, Verbs: []string{"list"}}}}
		cfg.Audit = &audit.Config{InProcess: true, Reads: true, Policy: policy, Writer: audit.Func(func(event []byte) error {
			if strings.Contains(string(event), "/namespaces/default/servers") {
				lists.Add(1)
			}
			return nil
		})}
	})
}
