package backoff

import (
	"time"

	"github.com/keelson-dev/keelson/internal/seeded"
)

// Exponential doubles its pauses from Base up to Max. They have jitter, so that the clients of a server that restarts do not come back
// together.
type Exponential struct {
	Base, Max time.Duration
	Failures  int // in a row
}

// Next counts a failure, and returns the pause after it.
func (b *Exponential) Next() time.Duration {
	d := b.Max
	if b.Failures < 32 && b.Base <= b.Max>>b.Failures {
		d = b.Base << b.Failures
	}
	b.Failures++
	return d/2 + seeded.Jitter(d/2+1)
}
