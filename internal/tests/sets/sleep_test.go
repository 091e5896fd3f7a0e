package sets_test

import (
	"cmp"
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// runListening is runServer with a port that holds its connections open.
func runListening(ctx context.Context, t *agent.Task[*server]) error {
	l, err := t.Listen("web")
	if err != nil {
		return err
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() { _, _ = io.Copy(io.Discard, conn) }()
		}
	}()
	return runServer(ctx, t)
}

// createSleepers creates the set with units that sleep, and returns them when they do. Those that have never started are first.
func (f *farm) createSleepers(spec setSpec) []*server {
	spec.Template.Spec.Needs.Ports, spec.Template.Spec.Needs.SleepAfter = []agent.Port{{Name: "web"}}, 10*time.Second
	f.submit(spec)
	f.Advance(time.Minute)
	all := f.servers()
	slices.SortStableFunc(all, func(a, b *server) int { return cmp.Compare(a.Status.Starts, b.Status.Starts) })
	for _, s := range all {
		require.True(f.t, s.Status.Asleep(), s.Name)
	}
	return all
}

func (f *farm) keepAwake(s *server) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	conn, err := client.For(f.Client(), servers).Dial(ctx, s.Namespace, s.Name, "web")
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close() })
}

func TestSleepingUnitsCountTowardsTheBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 5, runListening)
		f.keepAwake(f.createSleepers(setSpec{Replicas: new(int32(3)), MinAvailable: amount("2")})[0])
		f.addHostThatRuns("b", 5, runListening)
		f.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
		f.Advance(2 * time.Minute)
		require.Equal(t, map[string]int{"": 3}, f.tally(hostOf))
	})
}

func TestASleepingSpareLeavesDataThatIsOutOfReach(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a, spec := f.addHostThatRuns("a", 5, runListening), spareSpec("1", 0, 5)
		spec.Template.Spec.Needs.Data.Keep = true
		f.createSleepers(spec)
		f.addHostThatRuns("b", 5, runListening)
		a.Crash()
		f.Advance(3 * time.Minute)
		f.keepAwake(f.claim("", nil))
	})
}

func TestSleepUsesUpNoStartOfAnIndex(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 5, runListening)
		spec := setSpec{Completions: new(int32(1))}
		spec.Template.Spec.Needs.Policy.MaxStarts = 2
		first := f.createSleepers(spec)[0]
		f.keepAwake(first)
		require.NoError(t, client.For(f.Client(), servers).Delete(t.Context(), first.Namespace, first.Name))
		agenttest.WaitFor(f.Fleet, servers, first.Namespace, first.Name, func(s *server) bool { return s.UID != first.UID })
	})
}
