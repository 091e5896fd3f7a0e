package sandbox

import "time"

// Command describes a call of ExecSync that has not returned. CRI does not tell which process that is.
type Command struct {
	ContainerID string
	Args        []string
	Began       time.Time

	// Alone reports whether no other command may have begun since and still be running. It is then also found if it has replaced its
	// arguments.
	Alone func() bool
}
