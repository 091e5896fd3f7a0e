package sets_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

func TestChangeDoesNotEndAUnitOnItsLastStart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		f.queueAlone("service", agent.Needs{Policy: agent.Policy{Restart: agent.Always, MaxStarts: 2}})
		change := func(version string) []string {
			response, err := f.Client().Do(t.Context(), &client.Request{
				Verb: client.Patch, Kind: servers.Kind(), Namespace: "default", Name: "service",
				PatchType: types.MergePatchType, PatchData: fmt.Appendf(nil, `{"spec":{"version":%q}}`, version),
			})
			require.NoError(t, err)
			f.Advance(30 * time.Second)
			return response.Warnings
		}
		require.Empty(t, change("2"))
		last := f.servers()[0]
		require.EqualValues(t, 2, last.Status.Starts)
		require.Contains(t, fmt.Sprint(change("3")), "no start left")
		changeNeeds := func(needs string) error {
			patch := fmt.Appendf(nil, `{"spec":{"needs":{%s}}}`, needs)
			_, err := client.For(f.Client(), servers).Patch(t.Context(), "default", "service", types.MergePatchType, patch)
			f.Advance(5 * time.Second)
			return err
		}
		require.ErrorContains(t, changeNeeds(`"Suspended":true`), "no start left")
		require.ErrorContains(t, changeNeeds(`"Agent":"b"`), "no start left")
		require.NoError(t, changeNeeds(`"Agent":"a"`))
		f.undisturbed(last)
		require.NoError(t, changeNeeds(`"Canceled":true`))
		require.Equal(t, agent.Canceled, f.servers()[0].Status.Phase)
	})
}

func TestSuspendedArrayLetsLastStartsFinish(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.addWorker("a", 2)
		b.start(4, 2, func(s *setSpec) { s.Template.Spec.Needs.Policy.MaxStarts = 1 })
		b.Advance(time.Second)
		b.change(func(s *setSpec) { s.Suspended = true })
		b.Advance(5 * time.Second)
		require.Equal(t, []string{"Reconciling"}, trueConditions(b.set()))
		b.Advance(20 * time.Second)
		b.requireRuns(1, 1)
		b.change(func(s *setSpec) { s.Suspended = false })
		b.await("Complete")
		b.requireRuns(1, 1, 1, 1)
	})
}

func TestCrashedAgentStartsNoMemberOfAWholeGang(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addHost("a", 1)
		f.addHost("b", 1)
		for _, name := range []string{"x", "y"} {
			f.queueAlone(name, agent.Needs{Gang: "g", GangSize: 2, WholeGang: true, Policy: agent.Policy{MaxStarts: 2}})
		}
		f.Advance(5 * time.Second)
		a.Crash()
		a.Restart()
		f.Advance(time.Minute)
		outcome := func(s *server) string { return fmt.Sprint(s.Status.Phase, " ", s.Status.Starts) }
		require.Equal(t, map[string]int{"Running 2": 2}, f.tally(outcome))
	})
}

// addGangHost adds a host on which one running unit succeeds for each value that is sent.
func (f *farm) addGangHost() chan<- struct{} {
	succeed := make(chan struct{})
	f.addHostThatRuns("a", 3, func(ctx context.Context, _ *agent.Task[*server]) error {
		select {
		case <-succeed:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	return succeed
}

func TestNoMemberOfAWholeGangRestartsAlone(t *testing.T) {
	start := func(f *farm, spec setSpec) (succeed chan<- struct{}) {
		succeed = f.addGangHost()
		spec.Replicas, spec.Template.Spec.Needs = new(int32(3)), agent.Needs{Gang: "g", GangSize: 3, WholeGang: true}
		f.submit(spec)
		f.Advance(5 * time.Second)
		return succeed
	}
	t.Run("array", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			start(f, setSpec{Completions: new(int32(3)), MaxFailedIndexes: 3}) <- struct{}{}
			f.Advance(time.Second)
			require.NoError(t, f.mark(f.running()[0], func(s *serverStatus) { s.Phase = agent.Stopping }))
			f.Advance(time.Minute)
			outcome := func(s *server) string { return fmt.Sprint(s.Status.Phase, " ", s.Status.Reason, " ", s.Status.Starts) }
			require.Equal(t, map[string]int{"Failed GangFailed 1": 2, "Succeeded  1": 1}, f.tally(outcome))
		})
	})
	t.Run("replicas", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			start(f, setSpec{}) <- struct{}{}
			since := time.Now()
			f.Advance(time.Minute)
			require.Len(t, f.running(), 3)
			for _, s := range f.running() {
				require.True(t, s.Status.StartedAt.After(since), s.Name)
			}
		})
	})
}
