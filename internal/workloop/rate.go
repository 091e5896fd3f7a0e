package workloop

import "time"

// Backoff is a delay that doubles with each failure.
type Backoff struct {
	Base time.Duration // 0 or less means 5 ms
	Max  time.Duration // 0 or less means 5 minutes
}

// Delay returns the delay after a failure that follows the given number of earlier ones.
func (b Backoff) Delay(failures int) time.Duration {
	if b.Base <= 0 {
		b.Base = 5 * time.Millisecond
	}
	if b.Max <= 0 {
		b.Max = 5 * time.Minute
	}
	if b.Base <= b.Max>>failures {
		return b.Base << failures
	}
	return max(b.Base, b.Max)
}

// limiter is a token bucket. The zero value has no limit.
type limiter struct {
	rate, burst float64
	tokens      float64
	filled      instant
	timer       *time.Timer
}

// allow takes a token. If there is none, it arranges for wake to be called when there is.
func (l *limiter) allow(now instant, wake func()) bool {
	l.tokens = min(l.burst, l.tokens+now.sub(l.filled).Seconds()*l.rate)
	l.filled = now
	seconds := min((1-l.tokens)/l.rate, time.Hour.Seconds()) // a tiny rate must not overflow
	wait := time.Duration(seconds * float64(time.Second))
	if l.tokens >= 1 || wait == 0 {
		l.tokens--
		return true
	}
	l.stop()
	l.timer = time.AfterFunc(wait, wake)
	return false
}

func (l *limiter) stop() {
	if l.timer != nil {
		l.timer.Stop()
	}
}
