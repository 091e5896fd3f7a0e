package shares

import "time"

const (
	// burstTime is half of the time that Go's clients allow for a TLS handshake.
	burstTime = 5 * time.Second

	// burstGap is how long no connection must have waited before the next waiting connection begins a new burst.
	burstGap = time.Second
)

// burst distinguishes many simultaneous connections from a flood by how long they keep the listener full. A client that dials for each of
// hundreds of requests needs seconds for its handshakes, and cannot tell whether a request on a closed connection was applied. So for
// burstTime, further connections wait in the kernel. A flood gets that delay only once.
type burst struct {
	ends    time.Time
	waiting bool      // a connection waits for one that is young
	eased   time.Time // when the last such connection was admitted
}

// patience returns how long a new connection waits for an idle one that counts as young until a time.
func (b *burst) patience(youngUntil time.Time) time.Duration {
	now := time.Now()
	if !now.Before(youngUntil) {
		return 0
	}
	if !b.waiting && now.Sub(b.eased) > burstGap {
		b.ends = now.Add(burstTime)
	}
	b.waiting = true
	return min(b.ends.Sub(now), youngUntil.Sub(now))
}

func (b *burst) admitted() {
	if b.waiting {
		b.waiting, b.eased = false, time.Now()
	}
}
