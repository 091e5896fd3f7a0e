package diagnosis

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

func TestRequestsShareASurvey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last lastSurvey
		surveys := 0
		get := func(refresh bool) []adminapi.Problem {
			return last.get(t.Context(), refresh, func() []adminapi.Problem {
				time.Sleep(time.Second)
				surveys++
				return make([]adminapi.Problem, surveys)
			})
		}
		var requests sync.WaitGroup
		for range 100 {
			requests.Go(func() { get(false) })
		}
		requests.Wait()
		require.Len(t, get(false), 1)
		require.Len(t, get(true), 2)
		time.Sleep(surveyAge)
		require.Len(t, get(false), 3)
	})
}
