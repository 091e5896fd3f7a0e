package adminapi

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Charts covers the last hour, for the kinds of units that the caller may list in the requested namespace, or in all.
type Charts struct {
	Step  metav1.Duration `json:"step"`  // the time that one value covers
	Now   time.Time       `json:"now"`   // which is in the last step
	Since time.Time       `json:"since"` // the values of steps that end earlier mean nothing
	Items []Chart         `json:"items"`
}

// Chart has series that add up to a whole.
type Chart struct {
	Title   string   `json:"title"`
	Counter bool     `json:"counter,omitempty"` // a value counts the events in its step, and is not the level at its end
	Series  []Series `json:"series"`
}

// Series has the same number of values as all others, the oldest first.
type Series struct {
	Name   string `json:"name"`
	Values []int  `json:"values"`
}

// The names of series.
const (
	ReadySeries    = "ready"
	NotReadySeries = "not ready"
	LostSeries     = "agent lost"
	WaitingSeries  = "waiting"
	IdleSeries     = "asleep or suspended"
	FailedSeries   = "failed"
	QueuedSeries   = "queued"
)
