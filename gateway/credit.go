package gateway

import "time"

// A template whose units are all suspects is still drawn, or no further evidence against it could be gathered. But it may fail only
// firstCredit of those requests within graceTime of its first failure, and otherwise one for every creditEvery requests to the set. After
// maxSpent failures the control plane has enough evidence, and only the trials continue.
const (
	firstCredit = 12
	graceTime   = 20 * time.Second
	creditEvery = 25
	maxSaved    = 2
	maxSpent    = 200
)

// credit limits the requests that are risked on a template. Each is charged in advance, since a hanging request is detected late.
type credit struct {
	graceUntil time.Time // zero before the first failure
	saved      int       // requests of the set
	spent      int       // requests that are in flight or have gone badly
}

func (c *credit) beginGrace(at time.Time) {
	if c.graceUntil.IsZero() {
		c.graceUntil, c.saved = at.Add(graceTime), 0
	}
}

func (c *credit) earn() { c.saved = min(c.saved+1, maxSaved*creditEvery) }

func (c *credit) inGrace(now time.Time) bool {
	return c.spent < firstCredit && (c.graceUntil.IsZero() || now.Before(c.graceUntil))
}

func (c *credit) affords(now time.Time) bool {
	return c.inGrace(now) || (c.saved >= creditEvery && c.spent < maxSpent)
}

// spend charges one request, and reports whether it was paid from savings.
func (c *credit) spend(now time.Time) (saved bool) {
	c.beginGrace(now)
	if saved = !c.inGrace(now); saved {
		c.saved -= creditEvery
	}
	c.spent++
	return saved
}

// refund undoes spend, given its result.
func (c *credit) refund(saved bool) {
	if saved {
		c.saved += creditEvery
	}
	c.spent--
}
