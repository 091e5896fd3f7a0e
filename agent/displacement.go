package agent

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

var errReplaced = fmt.Errorf("%w: another agent has joined under its name; "+
	"to join again, remove only the subdirectory pki of its data directory, and pass its name and a token for that name; "+
	"if this machine has only started without its disk before, keep the name, and its units get their data back; "+
	"otherwise choose a free name", ErrRemoved)

// displacement finds out whether another machine has the agent's name, while an expired certificate keeps it from reading its Lease.
// Otherwise it would keep running units that belong to that machine.
type displacement struct {
	mu          sync.Mutex
	deniedSince time.Time     // start of the consecutive denials as a copy
	timeout     time.Duration // the longest that they have stated
	cause       error
}

// observe records the result of an attempt to replace the certificate.
func (d *displacement) observe(result error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch denial, displaced := errors.AsType[*agentapi.Displacement](result); {
	case displaced && denial.Replaced:
		d.cause = errReplaced
	case !displaced:
		d.deniedSince, d.cause = time.Time{}, nil
	case d.deniedSince.IsZero():
		d.deniedSince, d.timeout = time.Now(), denial.Timeout
	default:
		d.timeout = max(d.timeout, denial.Timeout)
		if time.Since(d.deniedSince) > 2*d.timeout { // until then, the live agent may be this machine before its disk was reverted
			d.cause = ErrCloned
		}
	}
}

// err returns errReplaced, ErrCloned or nil.
func (d *displacement) err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cause
}
