package agent

import "time"

// Data describes a unit's lasting directory. The zero value means none.
type Data struct {
	// Keep gives the unit the directory.
	Keep bool

	// GiveUpAfter is how long the unit waits for a lost machine before it starts elsewhere with new data. 0 means that it waits until an
	// operator gives up.
	GiveUpAfter time.Duration
}
