package avoidance

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

// workOffQueue gives an endless queue of different jobs to agents with two slots each, for three hours. A job takes up to 30 s, and fails
// at a given rate. The first agents are broken, and fail each job within a second. It returns the share of the jobs that the broken agents
// got, and the share of the time for which the others were barred.
func workOffQueue(agents, broken int, failureRate float64) (lost, barred float64) {
	const seconds = 3 * 60 * 60
	h, random := newRunHistory(), rand.New(rand.NewPCG(1, 2))
	ends := make([]int, 2*agents)
	for second := range seconds {
		now := time.Unix(int64(second), 0)
		for slot := range ends {
			name, uid, good := strconv.Itoa(slot/2), types.UID(strconv.Itoa(slot)), slot/2 >= broken
			if second < ends[slot] {
				continue
			}
			if r := h.stop(uid, name, now); r != nil && good && random.Float64() >= failureRate {
				h.succeed(r, "")
			} else if r != nil {
				h.fail(r)
			}
			h.advance(name, now)
			if _, closed := h.barred[name]; closed {
				if good {
					barred++
				}
				continue
			}
			h.start(uid, &run{agent: name, template: random.Uint64(), began: now, available: true})
			if good {
				ends[slot] = second + 1 + random.IntN(30)
			} else {
				lost++
			}
		}
	}
	return lost / float64(h.starts), barred / float64(2*(agents-broken)*seconds)
}

func TestBrokenAgentsAreToldFromFailingJobs(t *testing.T) {
	for _, fleet := range []struct{ agents, broken int }{{2, 1}, {3, 2}, {10, 0}, {20, 1}} {
		for _, rate := range []float64{0, 0.1, 0.3, 0.5} {
			lost, barred := workOffQueue(fleet.agents, fleet.broken, rate)
			t.Logf("%+v, failure rate %.1f: %.1f%% of jobs lost, good agents barred for %.2f%% of the time", fleet, rate, 100*lost,
				100*barred)
			require.Less(t, lost, 0.1)
			require.Less(t, barred, 0.01)
		}
	}
}
