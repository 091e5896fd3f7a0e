package gateway

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// onlyAt is c at unit 0, and others at the rest.
func onlyAt(c conduct, others func(int) conduct) func(int) conduct {
	return func(unit int) conduct {
		if unit == 0 {
			return c
		}
		return others(unit)
	}
}

var (
	failedRequest = conduct{code: http.StatusInternalServerError}
	hungRequest   = conduct{wait: 5 * time.Second, code: statusAbandoned}
	slowRequest   = conduct{wait: 10 * quick}
)

func TestASickUnitStaysAvoidedWhenItsSiblingsSlowDown(t *testing.T) {
	testenv.Long(t)
	for name, sick := range map[string]conduct{"fails": failedRequest, "hangs": hungRequest, "never responds": {wait: time.Hour}} {
		for _, usual := range []time.Duration{5 * quick, 2 * time.Second} {
			for _, units := range []int{2, 3} {
				forEachLoad(t, fmt.Sprint(name, ", siblings take ", usual), units, func(t *testing.T, m *model, gap time.Duration) {
					m.run(max(60, int(10*time.Second/gap)), gap, onlyAt(sick, always(conduct{wait: quick})))
					behave := onlyAt(sick, always(conduct{wait: usual}))
					if sick.code == 0 { // without a failure, it may take the higher load to tell the unit from a busy one
						m.run(1000, gap, behave)
					}
					require.LessOrEqual(t, m.run(2000, gap, behave)[0], 20)
				})
			}
		}
	}
}

func TestARecoveredUnitIsTakenBackAmongBadRequests(t *testing.T) {
	testenv.Long(t)
	for sickness, sick := range map[string]conduct{"fails": failedRequest, "hangs": hungRequest, "is slow": slowRequest} {
		for name, bad := range map[string]conduct{"errors": failedRequest, "abandoned polls": hungRequest} {
			forEachLoad(t, sickness+", "+name, 3, func(t *testing.T, m *model, gap time.Duration) {
				behave := sometimes(20, bad)
				m.run(max(600, int(30*time.Second/gap)), gap, onlyAt(sick, behave))
				got := m.run(4000, gap, behave)
				require.Greater(t, got[0], 600, "requests by unit: %v", got)
			})
		}
	}
}

func TestClientsWithShortDeadlinesAvoidAUnitThatHangs(t *testing.T) {
	behave := onlyAt(conduct{wait: 5 * quick, code: statusAbandoned}, always(conduct{wait: quick}))
	forEachLoad(t, "100 ms", 3, func(t *testing.T, m *model, gap time.Duration) {
		m.run(max(60, int(10*time.Second/gap)), gap, behave)
		require.LessOrEqual(t, m.run(2000, gap, behave)[0], 20)
	})
}
