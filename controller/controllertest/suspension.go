package controllertest

import "time"

// Suspend simulates a process that is paused for d, for example by SIGSTOP, a frozen container or a paused virtual
// machine. It affects the clients wrapped by f, which include the manager's, and returns when the pause is over.
//
// During the pause, requests from these clients block, even if their context is canceled, and informers receive no
// events. Afterward everything happens at once: the blocked requests fail with [ErrLostReply] because their connections
// are gone, and callers may retry them; timers have fired; leases have expired; and informers receive the changes that
// others have made.
//
// Timers keep running while a process is paused. On Linux they stop while the whole machine is suspended, so that a
// one-hour timer fires only after an hour awake. Neither that nor a clock that is set back can be simulated in a
// testing/synctest bubble, which has a single clock.
func (f *Faults) Suspend(d time.Duration) {
	f.mu.Lock()
	if until := time.Now().Add(d); until.After(f.suspended) {
		f.suspended = until
	}
	f.mu.Unlock()
	f.awake()
}

// asleep returns the remaining time of the suspension.
func (f *Faults) asleep() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Until(f.suspended)
}

// awake blocks until the suspension is over, and reports whether it had to wait. It takes no context, because a suspended process cannot
// notice a cancellation.
func (f *Faults) awake() (waited bool) {
	for left := f.asleep(); left > 0; left = f.asleep() {
		<-time.After(left)
		waited = true
	}
	return waited
}
