package gateway

import "time"

// A template whose units are all suspects is still drawn, or the evidence against it would end where it begins. But it may fail only
// firstCredit of those requests, within graceTime of its first failure, and otherwise one for each creditEvery requests of the set. After
// maxSpent failures the control plane knows enough, and only the trials remain.
const (
	firstCredit = 12
	graceTime   = 20 * time.Second
	creditEvery = 25
	maxSaved    = 2
	maxSpent    = 200
)

// credit limits the requests that are risked on a template. They are paid for in advance, since one that hangs shows that late.
type credit struct {
	graceUntil time.Time // zero before the first failure
	saved      int       // requests of the set
	spent      int       // requests that are under way or have gone badly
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

// spend reports whether it has used savings.
func (c *credit) spend(now time.Time) (saved bool) {
	c.beginGrace(now)
	if saved = !c.inGrace(now); saved {
		c.saved -= creditEvery
	}
	c.spent++
	return saved
}

// refund takes the result of spend.
func (c *credit) refund(saved bool) {
	if saved {
		c.saved += creditEvery
	}
	c.spent--
}
