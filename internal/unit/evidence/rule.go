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

	// Blameless means that it is Unserved only for lack of requests.
	Blameless bool

	// Recheck is when to ask again, since time alone may change the Answer. It is 0 if only a report can.
	Recheck time.Duration
}

// ReportLag is how long it may take until a request shows in a Store.
const ReportLag = 8 * time.Second

const (
	// A template is worse only if the share of its requests that fail is larger by margin.
	margin = 0.03

	// The odds at which it is worse. However often the rule is applied, an equal template ever reaches them with a chance of at most one
	// in worseOdds (Ville's inequality). Ten failures against none do. Recent requests get a new chance every minute, so they need more.
	worseOdds       = 500
	recentWorseOdds = 50_000

	// Once gateways avoid a template, few of its requests are drawn. The others may be biased, so they count only if the drawn ones lean
	// the same way: by leaningOdds to be worse at starkOdds, and by any doubt to hold a rollout at lastingOdds, however old they are.
	leaningOdds = 8
	starkOdds   = 5000
	lastingOdds = 200

	// A stable template that has served in the rollout may stop for maxOutage, or for less if it never had much, before the new one is
	// excused. While a dependency fails both, a bad template looks like a good one.
	maxOutage = 2 * time.Minute

	// It is no coincidence if the stable template has served manyServed requests, and the new one has got none.
	manyServed = 32

	// A rollout waits for a sample of what the set gets in about a second and a half, up to fullSample, for at most sampleTime. A template
	// that fails one request in five fails two of those 99 times in 100.
	fullSample = 30
	sampleTime = 6 * time.Second
)

// comparison has the requests of the two templates of a rollout.
type comparison struct{ updated, stable Counts }

func (c comparison) String() string {
	text := fmt.Sprintf("%d of %d requests failed", c.updated.Bad(), c.updated.Total())
	if c.stable.Total() > 0 {
		text += fmt.Sprintf(", against %d of %d", c.stable.Bad(), c.stable.Total())
	}
	return text + c.updated.hungSuffix()
}

// facts holds all inputs of the rule.
type facts struct {
	all, drawn             comparison // since the rollout began
	recentAll, recentDrawn comparison

	clients uint64 // of the set, recently or during the rollout
	pace    int64  // the requests that the set has served in about the last ReportLag, also before the rollout

	sinceStableServed, sinceFirstServed time.Duration // the latter by the new template

	continues, falters bool // see rhythm
	stableWorks        bool // it has served in the rollout or just before, and has not begun to fail since
	unanswered         bool // requests wait for the new template, or have just reached no unit although one was ready
}

// verdictOf applies the rule.
func verdictOf(f *facts) (v Verdict) {
	v.Answer, v.Text = judge(f)
	if v.Answer != NotYetKnown {
		return v
	}
	v.Unserved = f.all.updated.Served == 0 && f.awaitsService(several(f.clients))
	v.Blameless = v.Unserved && !f.hasFailed() && !f.unanswered && (f.all.stable.Served < manyServed || f.falters)
	if !v.Unserved || !f.hasFailed() || !f.stableWorks {
		v.Recheck = time.Second
	}
	return v
}

// judge returns the answer and its evidence.
func judge(f *facts) (Answer, string) {
	many := several(f.clients)
	switch {
	case f.drawn.worse(worseOdds, many):
		return Worse, f.drawn.String()
	case f.recentDrawn.worse(recentWorseOdds, many):
		return Worse, f.recentDrawn.String()
	case f.drawn.worse(leaningOdds, many) && f.all.shares(many).stark(starkOdds):
		return Worse, f.all.String()
	case f.drawn.doubtful(false) && f.all.shares(many).stark(lastingOdds):
		return NotYetKnown, f.all.String()
	case f.recentDrawn.doubtful(many):
		return NotYetKnown, f.recentDrawn.String()
	case f.recentAll.doubtful(many): // the stable units may be asleep or full
		return NotYetKnown, f.recentAll.String()
	case f.all.updated.Served > 0 && f.awaitsSample():
		return NotYetKnown, f.all.String()
	case f.all.updated.Served > 0:
		return AsGood, f.all.String()
	case f.all.updated.Total() > 0 && f.awaitsService(many):
		return NotYetKnown, f.all.String()
	case f.awaitsService(many):
		return NotYetKnown, "the set has traffic, and this template has yet to serve a request"
	case f.all.updated.Total() > 0:
		return NoEvidence, f.all.String()
	}
	return NoEvidence, ""
}

func (f *facts) awaitsSample() bool {
	const fraction = 5 // of ReportLag
	return f.all.updated.Total() < min(fullSample, f.pace/fraction) && f.sinceFirstServed < sampleTime
}

// awaitsService reports whether a template that has served nothing must serve a request. If it has only failed, a pause in the traffic is
// no excuse.
func (f *facts) awaitsService(many bool) bool {
	served := time.Duration(min(f.all.stable.Served, 100))
	expected := f.continues || f.sinceStableServed < min(served*served*ReportLag, maxOutage)
	fallsShort := f.stableWorks && (f.hasFailed() || f.unanswered)
	return expected || fallsShort || (served > 0 && f.drawn.doubtful(many))
}

// hasFailed reports whether the new template has failed a request. One that still hangs is only among the drawn ones.
func (f *facts) hasFailed() bool { return f.all.updated.Bad()+f.drawn.updated.Bad() > 0 }

// worse reports whether the new template fails a clearly larger share. Among many clients, the others must confirm the worst one.
func (c comparison) worse(odds float64, many bool) bool {
	return (c.shares(false).exceed(odds) && c.doubtful(many)) || (many && c.shares(true).exceed(odds))
}

// doubtful reports whether the new template fails more, by one standard deviation, and more than once.
func (c comparison) doubtful(many bool) bool {
	s := c.shares(many)
	return s.bad >= 2 && s.bad-s.stableBad > math.Sqrt(s.bad+s.stableBad) && s.differ()
}

// shares has the numbers of a comparison.
type shares struct{ bad, total, stableBad, stableTotal float64 }

// shares can leave out the bad requests of the client that has the most with the new template.
func (c comparison) shares(withoutWorst bool) shares {
	var skipped, stableSkipped int64
	if withoutWorst {
		worst := c.updated.worstClient()
		skipped, stableSkipped = c.updated.ByClient[worst], c.stable.ByClient[worst]
	}
	return shares{
		bad: float64(c.updated.Bad() - skipped), total: float64(c.updated.Total() - skipped),
		stableBad: float64(c.stable.Bad() - stableSkipped), stableTotal: float64(c.stable.Total() - stableSkipped),
	}
}

func (s shares) differ() bool {
	return s.bad/max(1, s.total) > s.stableBad/max(1, s.stableTotal)+margin
}

// exceed reports whether drawn requests show a worse template by some odds. A failure falls to an equal template half of the time, or more
// often if requests for the stable one are missing.
func (s shares) exceed(odds float64) bool {
	return s.differ() && s.stableTotal > 0 && s.odds(max(0.5, s.part())) >= odds
}

// stark is exceed for requests that were divided in any way. It also requires clearly more failures, since an outage that fails both
// templates is a larger share of the one with fewer requests.
func (s shares) stark(odds float64) bool {
	return s.differ() && s.stableTotal > 0 && s.bad-s.stableBad > 2*math.Sqrt(s.bad+s.stableBad) && s.odds(s.part()) >= odds
}

// part returns the new template's part of the requests.
func (s shares) part() float64 { return s.total / (s.total + s.stableTotal) }

// odds returns how much likelier the division of the failures is if the new template is worse, than if each falls to it with the chance
// equal. That is a sequential probability ratio test, with a mixture of how much worse it may be.
func (s shares) odds(equal float64) float64 {
	ratio := 0.0
	for _, h := range [...]struct{ risk, weight float64 }{
		{risk: 1.2, weight: 0.1}, {risk: 2, weight: 0.15}, {risk: 5, weight: 0.25}, {risk: 1000, weight: 0.5},
	} {
		worse := h.risk * equal / (h.risk*equal + 1 - equal)
		ratio += h.weight * math.Exp(s.bad*math.Log(worse/equal)+s.stableBad*math.Log((1-worse)/(1-equal)))
	}
	return ratio
}
