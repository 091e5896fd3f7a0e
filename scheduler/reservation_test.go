package scheduler_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest"
)

// Two large units or gangs wait while one small unit after another ends and is replaced.
func TestLargeUnitsReserveCapacity(t *testing.T) {
	for _, test := range []struct {
		name    string
		members int
		after   time.Duration
	}{{"never", 1, 0}, {"unit", 1, time.Minute}, {"gang", 2, time.Minute}} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPool(t)
				p.reserveAfter = test.after
				for _, name := range []string{"r", "s"}[:test.members] {
					p.addRunner(name, runnerSpec{Slots: 3})
					for range 3 {
						p.add(buildSpec{Slots: 1, Runner: name})
					}
				}
				p.add(buildSpec{Slots: 4}) // it can never fit, so it must not reserve
				first, second := p.addGang(test.members, buildSpec{Slots: 3}), p.addGang(test.members, buildSpec{Slots: 3})
				p.start()
				replace := func(n int) {
					for range n {
						p.end(p.running()[0])
						p.add(buildSpec{Slots: 1})
						time.Sleep(time.Second)
					}
				}
				replace(3 * test.members)
				require.Len(t, p.running(), 3*test.members, "nothing is reserved yet")
				time.Sleep(time.Minute)
				replace(3 * test.members)
				if test.after == 0 {
					require.NotContains(t, p.running(), first[0])
					return
				}
				require.Equal(t, first, p.running())
				for _, name := range first {
					p.end(name)
					synctest.Wait()
				}
				require.Equal(t, second, p.running())
			})
		})
	}
}

func TestReservationYieldsToPriorityAndEndsWithItsUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.reserveAfter = time.Minute
		p.addRunner("r", runnerSpec{Slots: 3})
		long, large := p.add(buildSpec{Slots: 1, Runner: "r"}), p.add(buildSpec{Slots: 3})
		time.Sleep(time.Minute)
		small := p.add(buildSpec{Slots: 1})
		p.start()
		require.Equal(t, []string{long}, p.running())
		why, err := p.scheduler.Explain(controllertest.Get(p.cp, p.builds, "default", large))
		require.NoError(t, err)
		require.Contains(t, why.Message, "capacity is reserved on runner r.")
		require.Contains(t, eventMessages(p.cp), why.Message)

		important := p.add(buildSpec{Slots: 1, Priority: 1})
		require.Equal(t, []string{long, important}, p.running())
		p.end(large)
		require.Equal(t, []string{long, small, important}, p.running())
	})
}
