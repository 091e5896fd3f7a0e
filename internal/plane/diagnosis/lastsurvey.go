package diagnosis

import (
	"context"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// surveyAge is the maximum age of a list that adminapi.ProblemList allows.
const surveyAge = 10 * time.Second

// lastSurvey shares the result of a member's own survey among its requests. A survey reads every object, and any user may ask for the list.
// The zero value is ready for concurrent use.
type lastSurvey struct {
	once sync.Once
	turn chan struct{} // has a value while a caller uses the fields below

	at      time.Time
	current []adminapi.Problem
}

// get returns the last result if it is recent enough, and otherwise calls survey. The caller must not change it.
func (s *lastSurvey) get(ctx context.Context, refresh bool, survey func() []adminapi.Problem) []adminapi.Problem {
	s.once.Do(func() { s.turn = make(chan struct{}, 1) })
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil
	}
	if refresh || time.Since(s.at) >= surveyAge {
		s.current, s.at = survey(), time.Now()
	}
	return s.current
}
