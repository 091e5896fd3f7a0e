package clustersim_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// check names a promise to the users of units.
type check string

const (
	requestCheck     check = "request"     // a request succeeds, unless the trigger excuses it
	delayCheck       check = "delay"       // and does so in time
	inFlightCheck    check = "in-flight"   // also one that the remote gateway has passed to a unit through a member that then stops
	reconnectCheck   check = "reconnect"   // also soon after a long outage of the control plane, when budgets hold too
	streamCheck      check = "stream"      // a stream lasts as long as its unit and its gateway
	rightUnitCheck   check = "right-unit"  // a request reaches only its target, and one for a set no tenant's unit
	onceCheck        check = "once"        // a POST reaches at most one unit
	budgetCheck      check = "budget"      // enough good units serve or sleep
	awakeCheck       check = "awake"       // without requests, as many units stay awake as minAwake asks for
	machinesCheck    check = "machines"    // a template that harms machines reaches only the first ones
	servedCheck      check = "served"      // while a healthy replica has room, nine of ten requests are served
	haltCheck        check = "halt"        // once a flaw is evident, a rollout takes no good unit of the budget
	spreadCheck      check = "spread"      // nor a further machine
	fallbackCheck    check = "fallback"    // and the units of a worse template give way to stable ones
	oneMemberCheck   check = "one-member"  // during an outage, an unproven template reaches one member or machine
	casualtyCheck    check = "casualty"    // a good rollout completes without a machine, if its budget has room
	singletonCheck   check = "singleton"   // an Exclusive singleton without a surge never runs twice
	undisturbedCheck check = "undisturbed" // no unit stops without a reason
	gangCheck        check = "gang"        // no member of a whole gang starts again alone
	dataCheck        check = "data"        // pinned data lasts
	ownDataCheck     check = "own-data"    // no unit has another's data, and no idle unit a tenant's
	devicesCheck     check = "devices"     // a unit has its device to itself
	hooksCheck       check = "hooks"       // Prepare precedes a start, and BeforeStop a stop
	warningCheck     check = "warning"     // a template that matches no agent gets one
	cordonCheck      check = "cordon"      // a cordoned machine gets no new unit
	progressCheck    check = "progress"    // an operation completes
	recoveryCheck    check = "recovery"    // in the end, each app is complete and serves through every gateway

	countCheck   check = "count"   // the gateways' counts equal the clients' own
	uselessCheck check = "useless" // a template that fails every user never becomes stable

	problemCheck       check = "problem"        // once clients, a loop or a gateway fail for a minute, a problem names the cause
	falseAlarmCheck    check = "false-alarm"    // without a fault there is no problem
	startAlarmCheck    check = "start-alarm"    // nor for the moment in which a set's units wake, are claimed or are replaced as planned
	dataAlarmCheck     check = "data-alarm"     // nor for the disposable data that an idle unit leaves behind when it moves
	certificateCheck   check = "certificate"    // a gateway in its own process serves beyond its first certificate
	expiryProblemCheck check = "expiry-problem" // or else a problem names it within a minute
)

const knownFailuresFile = "testdata/known-failures.txt"

// knownFailures returns the lines of that file, as "CHECK TRIGGER". The trigger * stands for all.
func knownFailures(t *testing.T) (known []string) {
	text, err := os.ReadFile(knownFailuresFile)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			require.Len(t, words, 2, "%s: want a check and a trigger", knownFailuresFile)
			require.Contains(t, append(triggerNames(), "*"), words[1], knownFailuresFile)
			known = append(known, strings.Join(words, " "))
		}
	}
	return known
}

// verdict collects the broken promises of one seed. Unlike simulation.failf, it lets the seed continue, so that none hides another.
type verdict struct {
	sim *simulation

	mu       sync.Mutex
	story    []entry
	breaches []*breach
}

type entry struct {
	at   time.Time
	app  *app // nil if it concerns all
	text string
}

// breach is the first failure of a check for an app.
type breach struct {
	entry
	check check
	times int
}

// tellf adds a line to the history of an app, or with nil to that of all.
func (v *verdict) tellf(a *app, format string, args ...any) {
	v.sim.notef(format, args...)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.story = append(v.story, entry{time.Now(), a, fmt.Sprintf(format, args...)})
}

func (v *verdict) reportf(c check, a *app, format string, args ...any) {
	v.reportAtf(time.Now(), c, a, format, args...)
}

func (v *verdict) reportAtf(at time.Time, c check, a *app, format string, args ...any) {
	if v.sim.ctx.Err() != nil { // a consequence of another failure
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if i := slices.IndexFunc(v.breaches, func(b *breach) bool { return b.check == c && b.app == a }); i >= 0 {
		v.breaches[i].times++
		return
	}
	v.breaches = append(v.breaches, &breach{entry{at, a, fmt.Sprintf(format, args...)}, c, 1})
}

// attribute moves the breaches of a check that began in a period to another check.
func (v *verdict) attribute(from, to check, p period) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, b := range v.breaches {
		if b.check == from && b.at.After(p.from) && b.at.Before(p.until) {
			b.check = to
		}
	}
}

// pronounce fails the simulation for each breach that is not known, and counts the others. Everything must have stopped.
func (v *verdict) pronounce(trigger string, known []string) {
	s := v.sim
	if len(s.problems) == 0 {
		s.timeline = v.history(nil, time.Now())
	}
	for _, b := range v.breaches {
		name := fmt.Sprint(b.check, " ", trigger)
		if general := fmt.Sprint(b.check, " *"); slices.Contains(known, general) {
			name = general
		}
		if slices.Contains(known, name) {
			s.count(knownFailure+name, 1)
			continue
		}
		s.problems = append(s.problems, fmt.Sprintf("\nBROKEN %q (%d times) with %s:%s\n%s",
			name, b.times, b.app, v.format(b.entry), strings.Join(v.history(b.app, b.at), "\n")))
	}
}

// history returns the last lines about an app up to a time.
func (v *verdict) history(a *app, until time.Time) (lines []string) {
	for _, e := range v.story {
		if (e.app == nil || e.app == a) && !e.at.After(until) {
			lines = append(lines, v.format(e))
		}
	}
	return lines[max(0, len(lines)-24):]
}

func (v *verdict) format(e entry) string {
	return fmt.Sprintf("%8.3f %s", e.at.Sub(v.sim.start).Seconds(), e.text)
}
