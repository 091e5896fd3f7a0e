package evidence

import "fmt"

// Result is the outcome of a request.
type Result int

// The results of a request.
const (
	Served Result = iota // or at least it has not failed
	Failed               // with a status of 500 or above, a refusal at a limit, or a broken response
	Hung                 // its client has given up before the response

	// Abandoned means that its client has left so soon that it may have changed its mind. That is no success, and a failure only where
	// nothing is served.
	Abandoned
)

// Counts has the results of some requests. The zero value has none.
type Counts struct {
	Served int64 `json:"served,omitempty"`
	Failed int64 `json:"failed,omitempty"`
	Hung   int64 `json:"hung,omitempty"`

	// Release 896201d6 lacks this field. Its gateways report these requests as served, but not for a template. Its members take a row
	// without other counts for open requests, which makes a rollout wait.
	Abandoned int64 `json:"abandoned,omitempty"`
}

// Count adds one request.
func (c *Counts) Count(result Result) {
	switch result {
	case Served:
		c.Served++
	case Failed:
		c.Failed++
	case Hung:
		c.Hung++
	case Abandoned:
		c.Abandoned++
	}
}

// Add adds the requests of other.
func (c *Counts) Add(other Counts) {
	c.Served += other.Served
	c.Failed += other.Failed
	c.Hung += other.Hung
	c.Abandoned += other.Abandoned
}

// strict returns the counts with the abandoned requests as hung.
func (c Counts) strict() Counts {
	return Counts{Served: c.Served, Failed: c.Failed, Hung: c.Hung + c.Abandoned}
}

func (c Counts) valid() bool {
	return min(c.Served, c.Failed, c.Hung, c.Abandoned) >= 0 && max(c.Served, c.Failed, c.Hung, c.Abandoned) <= maxCount
}

// Bad returns how many requests have failed or hung.
func (c Counts) Bad() int64 { return c.Failed + c.Hung }

// Total returns the number of requests, without the abandoned ones.
func (c Counts) Total() int64 { return c.Served + c.Bad() }

func (c Counts) hungSuffix() string {
	if c.Hung == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d got no response in time)", c.Hung)
}
