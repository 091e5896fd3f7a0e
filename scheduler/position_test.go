package scheduler

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestPositionMatchesACountOfAllEntries changes a queue with three lanes at random.
func TestPositionMatchesACountOfAllEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		q := newQueue(time.Second, time.Second, always)
		defer q.close()
		q.rank = func(string) float64 { return float64(random.IntN(2)) }

		for range 500 {
			u := waitingUnit(fmt.Sprint(random.IntN(12)), random.Int32N(3))
			u.key.Namespace = fmt.Sprint(random.IntN(3))
			switch random.IntN(6) {
			case 0:
				q.remove(u.key)
			case 1:
				q.happened(Event{Kind: TargetAdded})
			case 2:
				if e, _ := q.tryPop(); e != nil && random.IntN(4) > 0 {
					q.park(e, nil)
				}
			default:
				q.put(u, true)
			}
			time.Sleep(time.Duration(random.IntN(2)) * 300 * time.Millisecond)

			for key, e := range q.entries {
				got, want, decided := q.position(key), 1, 0
				for _, other := range q.entries {
					if other.state == deciding {
						decided++
					} else if other.before(e) {
						want++
					}
				}
				require.Equal(t, want, got)
				require.Len(t, q.taken, decided, "it reads only these one by one")
			}
		}
	})
}
