package evidence

import (
	"fmt"
	"time"
)

// The limits of a SetReport. A gateway omits anything beyond them.
const (
	MaxRows    = 32
	MaxAvoided = 8

	maxCount = 1 << 32
	maxText  = 253
)

// Report has the results that a gateway has learned of since its previous report.
type Report struct {
	// Source identifies one run of one gateway. Sequence numbers its reports from 1, and is the same if one is sent again.
	Source   string `json:"source"`
	Sequence uint64 `json:"sequence"`

	// Kind is the resource of the units, with its group, as schema.GroupResource prints it.
	Kind string      `json:"kind"`
	Sets []SetReport `json:"sets,omitempty"`

	// Own has all requests of the gateway. Those are Failed that the gateway itself has failed.
	Own Counts `json:"own,omitzero"`
}

// SetReport is the part of a Report about one set.
type SetReport struct {
	Namespace string    `json:"namespace,omitempty"`
	Name      string    `json:"name"`
	Rows      []Row     `json:"rows,omitempty"`
	Avoided   []Avoided `json:"avoided,omitempty"`
}

// Row has the requests for the units of one template. A row without counts means that the template has open requests.
type Row struct {
	// Template is the value of the units' revision label. It is empty for the requests that show nothing about a template.
	Template string `json:"template"`

	// Against is empty in the row that has all requests. Otherwise, the row repeats those that could equally have gone to that template.
	Against string `json:"against,omitempty"`

	// Age is how long before the report the oldest of the requests began. Gateways and members need no common clock.
	Age time.Duration `json:"age"`

	Counts

	// Streaming and Unanswered are the longest times for which an open request has been getting its response, and waiting for it.
	Streaming  time.Duration `json:"streaming,omitempty"`
	Unanswered time.Duration `json:"unanswered,omitempty"`
}

// Avoided is a unit that does worse than its siblings, and gets only trial requests.
type Avoided struct {
	Unit   string `json:"unit"`
	Reason string `json:"reason"` // such as "it does not respond"
}

// Validate returns an error unless a gateway could have sent the report.
func (r *Report) Validate() error {
	if r.Source == "" || len(r.Source) > maxText || r.Sequence == 0 {
		return fmt.Errorf("the counts have the source %.64q and the sequence %d, want a name and a positive number", r.Source, r.Sequence)
	}
	if !r.Own.valid() {
		return fmt.Errorf("the gateway's own counts are out of range: %+v", r.Own)
	}
	for i := range r.Sets {
		if err := r.Sets[i].validate(); err != nil {
			return fmt.Errorf("the set %.64q: %w", r.Sets[i].Name, err)
		}
	}
	return nil
}

func (s *SetReport) validate() error {
	if len(s.Rows) > MaxRows || len(s.Avoided) > MaxAvoided {
		return fmt.Errorf("%d rows and %d avoided units, want at most %d and %d", len(s.Rows), len(s.Avoided), MaxRows, MaxAvoided)
	}
	longest := max(len(s.Namespace), len(s.Name))
	for _, a := range s.Avoided {
		longest = max(longest, len(a.Unit), len(a.Reason))
	}
	if longest > maxText {
		return fmt.Errorf("a text of %d bytes, want at most %d", longest, maxText)
	}
	for _, row := range s.Rows {
		if !row.valid() || row.Age < 0 {
			return fmt.Errorf("the counts of the template %.64q are out of range", row.Template)
		}
	}
	return nil
}
