package reconcile

import "time"

// Trouble describes a key whose reconciles fail or hang.
//
// A key fails if its last error was [Terminal], or if it has failed without a success for 10 seconds. A reconcile hangs once it
// has run for 45 seconds, and for 5 seconds beyond Config.Timeout. Set a Timeout if reconciles may take longer than 45 seconds.
type Trouble[K comparable] struct {
	Key      K
	Since    time.Time // the start of the first reconcile that failed, or of the one that hangs
	Failures int       // the number of consecutive failures; 0 if the key only hangs
	Err      error     // the last error; nil if the key only hangs
	Terminal bool      // Err is not retried
	Running  time.Time // the start of the reconcile in progress; zero if there is none
	Hung     bool      // the reconcile in progress hangs
}

// Troubles returns the keys that fail or hang, oldest first. Its cost depends only on the number of those and of the running
// keys. A loop that does not lead has none. They do not affect [Loop.Health], so that one key cannot fail a probe.
func (l *Loop[K]) Troubles() []Trouble[K] {
	var all []Trouble[K]
	for _, t := range l.core.Troubles() {
		all = append(all, Trouble[K](t))
	}
	return all
}
