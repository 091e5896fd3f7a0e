package gateway

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

const (
	maxDialPause = time.Second
	backoffLife  = 5 * maxDialPause // since the last failure
)

// backoffs lets the requests that wait for a unit share their dials while the dials fail. Over HTTPS each dial costs a member a TLS
// handshake, and failures are most common when members are in trouble.
type backoffs struct {
	mu     sync.Mutex
	byUnit map[types.UID]*backoff
}

type backoff struct {
	err    error
	pause  time.Duration
	due    time.Time // when the next dial is allowed
	expiry *time.Timer
}

// admit returns the latest failure, unless it is time for another dial.
func (bs *backoffs) admit(unit types.UID) error {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b := bs.byUnit[unit]; b != nil {
		if time.Now().Before(b.due) {
			return b.err
		}
		b.pause = min(2*b.pause, maxDialPause)
		b.due = time.Now().Add(b.pause)
	}
	return nil
}

// record notes the result of a dial. Anything but a transient failure ends the back-off.
func (bs *backoffs) record(unit types.UID, err error) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	switch b := bs.byUnit[unit]; {
	case b == nil && isTransient(err):
		expiry := time.AfterFunc(backoffLife, func() { bs.record(unit, nil) })
		bs.byUnit[unit] = &backoff{err: err, pause: minPause, due: time.Now().Add(minPause), expiry: expiry}
	case isTransient(err):
		b.err = err
		b.expiry.Reset(backoffLife)
	case b != nil:
		b.expiry.Stop()
		delete(bs.byUnit, unit)
	}
}
