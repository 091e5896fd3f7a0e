package evidence

import "fmt"

// Result is the outcome of a request.
type Result int

// The results of a request.
const (
	Served Result = iota // or at least it has not failed
	Failed               // with a status of 500 or above, a refusal at a limit, or a broken response
	Hung                 // its client has given up before the response
)

// Counts has the results of some requests. The zero value has none.
type Counts struct {
	Served int64 `json:"served,omitempty"`
	Failed int64 `json:"failed,omitempty"`
	Hung   int64 `json:"hung,omitempty"`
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
	}
}

// Add adds the requests of other.
func (c *Counts) Add(other Counts) {
	c.Served += other.Served
	c.Failed += other.Failed
	c.Hung += other.Hung
}

func (c Counts) valid() bool {
	return min(c.Served, c.Failed, c.Hung) >= 0 && max(c.Served, c.Failed, c.Hung) <= maxCount
}

// Bad returns how many requests have failed or hung.
func (c Counts) Bad() int64 { return c.Failed + c.Hung }

// Total returns the number of requests.
func (c Counts) Total() int64 { return c.Served + c.Bad() }

// Lately describes recent counts.
func (c Counts) Lately() string {
	return fmt.Sprintf("%d of %d requests failed in the last minute%s", c.Bad(), c.Total(), c.hungSuffix())
}

func (c Counts) hungSuffix() string {
	if c.Hung == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d got no response in time)", c.Hung)
}
