package evidence

import (
	"fmt"
	"math"
	"time"
)

// Answer is how the new template of a rollout compares with the stable one.
type Answer int

// The answers. Any can follow any other, so a caller that acts on Worse has to remember it.
const (
	NoEvidence  Answer = iota // there are too few requests to wait for, so time alone proves the template
	NotYetKnown               // requests will decide, so no further good unit should be replaced
	AsGood
	Worse
)

func (a Answer) String() string {
	return [...]string{NoEvidence: "not judged by requests", NotYetKnown: "not yet proven", AsGood: "as good", Worse: "worse"}[a]
}

// Verdict is the judgment of a rollout by its requests.
type Verdict struct {
	Answer Answer

	// Text has the evidence, such as "41 of 44 requests failed, against 0 of 130". It is empty if there is none.
	Text string

	// Unserved means that the Answer is NotYetKnown because the set has traffic, and the new template has served none of it. That needs no
	// stable unit to compare with.
	Unserved bool

	// Failing means that the Answer is NotYetKnown because the new template fails requests, unless the stable one fails all of its own.
	Failing bool

	// Blameless means that the Answer is NotYetKnown only for lack of requests.
	Blameless bool

	// Recheck is when to ask again, since time alone may change the Answer. It is 0 if only a report can.
	Recheck time.Duration
}

// ReportLag is how long it may take until a request shows in a Store.
const ReportLag = 8 * time.Second

const (
	// However often the test is applied, an equal template ever reaches these odds with a chance of about one in worseOdds (Ville's
	// inequality). Ten tosses against none do, 14 against one, and 17 against two.
	worseOdds = 300

	// Requests that fail together, as in a cold start or a crash, are not independent. So those of one sliceTime count as at most maxAtOnce.
	maxAtOnce = 4

	// The test begins again once the new template has served for forgetAfter without a toss; see window.held. A rollout waits a little
	// longer than that after a burst, so the cold starts of its steps do not add up.
	forgetAfter = 45 * time.Second

	// longTime is how long a rollout waits to see how open requests end. A response that has lasted so long may never end.
	longTime = time.Minute

	// So many served requests are no coincidence. They show that failures are over, or that a template that got none is passed over.
	manyServed = 32

	// A set has traffic until maxQuiet after its latest request. Nothing tells the end of the traffic from the pause after a batch.
	maxQuiet = 5 * time.Minute
)

// judge applies the rule, given when the latest request for a unit of the set was reported.
func (t *trial) judge(requestedAt, now time.Time) Verdict {
	u, s := &t.updated, &t.stable
	if t.tosses.worse() {
		return Verdict{Answer: Worse, Text: t.drawn.String()}
	}

	doubt, doubted := t.doubt(now)
	current := func(reportedAt time.Time) bool { return now.Sub(reportedAt) < ReportLag }
	open := current(u.openAt)
	failed := u.all.Bad()+t.drawn.updated.Failed > 0 || doubted
	silence := now.Sub(requestedAt)
	hasTraffic := silence < maxQuiet
	awaited := open || hasTraffic || u.all.Abandoned > 0 // a few of those show no fault, but time must not prove a template that hangs
	falters := silence >= ReportLag+2*t.longestPause     // longer than is usual, since each pause of the deadline begins it again

	all := comparison{updated: u.all, stable: s.all}
	v := Verdict{Answer: NotYetKnown, Text: all.String(), Recheck: time.Second}
	switch {
	case !u.hasServed && failed: // a pause in the traffic is no excuse
		v.Unserved, v.Failing, v.Text, v.Recheck = true, !s.hasCeased(), all.strict().String(), 0
	case !u.hasServed && awaited:
		v.Unserved, v.Text = true, "the set has traffic, and this template has yet to serve a request"
		v.Blameless = !open && (s.all.Served < manyServed || falters)
	case !u.hasServed:
		return Verdict{}
	case doubted: // only successes end that, which can take several batches
		v.Text, v.Failing = doubt.String(), !s.hasCeased()
		v.Blameless = hasTraffic && !current(requestedAt) && t.recovers()
	case open && now.Sub(u.firstOpenAt) < longTime: // they may yet break or hang
		v.Text += ", and others have yet to end"
	case current(u.stuckAt) && !current(s.stuckAt):
		v.Text += ", and another has had no response for a minute"
	default:
		return Verdict{Answer: AsGood, Text: all.String()}
	}
	return v
}

// comparison has the requests of the two templates of a rollout.
type comparison struct{ updated, stable Counts }

func (c *comparison) add(other comparison) {
	c.updated.Add(other.updated)
	c.stable.Add(other.stable)
}

func (c comparison) strict() comparison {
	return comparison{updated: c.updated.strict(), stable: c.stable.strict()}
}

func (c comparison) bad() int64 { return c.updated.Bad() + c.stable.Bad() }

func (c comparison) String() string {
	text := fmt.Sprintf("%d of %d requests failed", c.updated.Bad(), c.updated.Total())
	if c.stable.Total() > 0 {
		text += fmt.Sprintf(", against %d of %d", c.stable.Bad(), c.stable.Total())
	}
	return text + c.updated.hungSuffix()
}

// leans reports whether the new template has more bad requests: by more than a standard deviation, so at least two, and by a quarter.
func (c comparison) leans() bool {
	a, b := float64(c.updated.Bad()), float64(c.stable.Bad())
	return a-b > max(math.Sqrt(a+b), b/4)
}

// doubt returns the comparison in a form that leans, if it has one. A few clients may have changed their minds, so one that needs the
// abandoned requests has to lean by leastBad.
func (c comparison) doubt() (_ comparison, found bool) {
	if c.leans() {
		return c, true
	}
	c = c.strict()
	return c, c.leans() && c.updated.Bad()-c.stable.Bad() >= leastBad
}

// tosses weighs the bad drawn requests of a rollout. The zero value has none.
type tosses struct {
	updated, stable float64 // before latestAt

	latest   comparison // a period of at most sliceTime, which began with a bad request
	latestAt time.Time
}

func (t *tosses) add(c comparison, now time.Time) {
	if now.Sub(t.latestAt) >= sliceTime {
		t.updated, t.stable = t.sum()
		t.latest, t.latestAt = comparison{}, now
	}
	t.latest.add(c)
}

func (t *tosses) sum() (updated, stable float64) {
	a, b := float64(t.latest.updated.Bad()), float64(t.latest.stable.Bad())
	weight := maxAtOnce / max(a+b, maxAtOnce)
	return t.updated + weight*a, t.stable + weight*b
}

// worse reports whether the tosses are worseOdds times as likely from a coin that favors the new template as from a fair one. That is a
// sequential probability ratio test, with Jeffreys' prior for the bias: the odds are 2^(a+b+1) B(a+1/2, b+1/2) / pi.
func (t *tosses) worse() bool {
	logGamma := func(x float64) float64 {
		y, _ := math.Lgamma(x) // its sign is positive
		return y
	}
	a, b := t.sum()
	logBeta := logGamma(a+0.5) + logGamma(b+0.5) - logGamma(a+b+1)
	return a > b && (a+b+1)*math.Ln2+logBeta >= math.Log(worseOdds*math.Pi)
}
