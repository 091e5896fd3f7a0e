package scheduler_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
)

func TestANegativeRequestAddsNoCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 2})
		byHand := p.add(buildSpec{Slots: -5, Runner: "r"})
		waiting := p.add(buildSpec{Slots: -5})
		p.add(buildSpec{Slots: 6})
		p.start()
		require.Equal(t, []string{byHand}, p.running())
		require.Regexp(t, waiting+": .*it requests a negative amount of example.com/slots", eventMessages(p.cp))
	})
}

func TestUnitsOfOneSecondWaitInTheOrderOfTheirArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.start()
		p.added = 9
		first := p.add(buildSpec{Slots: 1})
		<-time.After(200 * time.Millisecond)
		p.added = 0 // a name that sorts earlier
		p.add(buildSpec{Slots: 1})
		synctest.Wait()
		p.addRunner("r", runnerSpec{Slots: 1})
		require.Equal(t, []string{first}, p.running())
	})
}

func TestPlaceWithoutAFunctionIsRejected(t *testing.T) {
	cfg := scheduler.Config{Workload: scheduler.Place(kind.Pod, kind.Node, nil, nil, nil)}
	require.ErrorContains(t, cfg.Validate(nil), "Workload.Pod: required")
}
