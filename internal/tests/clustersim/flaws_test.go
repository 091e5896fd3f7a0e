package clustersim_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// flaw is what is wrong with a bad template, or with a sick replica.
type flaw string

const (
	failsAtOnce  flaw = "fails at once"
	failsLater   flaw = "crashes"
	neverReady   flaw = "is never ready"
	turnsUnready flaw = "turns unready"
	harmsMachine flaw = "cuts off its machine"

	// Only requests show these. The probes pass.
	hangs            flaw = "hangs"
	isSlow           flaw = "is slow"
	failsAll         flaw = "fails all requests"
	failsSome        flaw = "fails some requests"
	breaksStreams    flaw = "breaks each response after a while"
	crashesUnderLoad flaw = "crashes under load"
	crashesAtRequest flaw = "crashes at a request"

	// slowdown is how many times as long a slow unit takes, in addition to its lag.
	slowdown = 10
	// unreadyDelay is how long it may take until failed probes show in the store.
	unreadyDelay = 5 * time.Second
)

func (f flaw) needsRequests() bool {
	return f.servesNothing() || slices.Contains([]flaw{isSlow, failsSome, crashesUnderLoad}, f)
}

func (f flaw) servesNothing() bool {
	return slices.Contains([]flaw{hangs, failsAll, breaksStreams, crashesAtRequest}, f)
}

// drawProgram returns a program with a flaw of random severity.
func (s *service) drawProgram(f flaw) program {
	p := program{Flaw: f}
	switch f {
	case isSlow:
		p.Lag = s.span()
	case breaksStreams:
		p.Lag = between(s.rand, time.Second, 30*time.Second)
	case failsAll:
		p.Aborts = s.rand.IntN(4) == 0
	case failsSome:
		p.Percent, p.Aborts = pick(s.rand, 20, 50, 80), s.rand.IntN(4) == 0
	case crashesUnderLoad:
		p.MaxLoad = pick[int32](s.rand, 1, 2, 4)
	}
	return p
}

// drawTemplate also draws how long each unit works before the flaw shows.
func (s *service) drawTemplate(f flaw) program {
	p := s.drawProgram(f)
	delayed := f == failsLater || f == turnsUnready || f == harmsMachine
	if delayed || (f.needsRequests() && s.rand.IntN(3) == 0) {
		p.Delay = s.span()
	}
	return p
}

func (p program) String() string {
	text := string(p.Flaw)
	add := func(applies bool, format string, args ...any) {
		if applies {
			text += fmt.Sprintf(format, args...)
		}
	}
	add(p.Lag > 0, " by %v", p.Lag.Round(time.Millisecond))
	add(p.Percent > 0, " (%d%%)", p.Percent)
	add(p.Aborts, " without a response")
	add(p.MaxLoad > 0, " above %d", p.MaxLoad)
	add(p.WarmUp > 0, "with errors for %v", p.WarmUp.Round(time.Millisecond))
	add(p.Delay > 0, " after %v", p.Delay.Round(time.Millisecond))
	return text
}

// illness is a flaw that has taken effect in an instance.
type illness struct {
	program
	since time.Time
	until time.Time // zero while it lasts
}

// sicken makes a flaw take effect.
func (s *service) sicken(in *instance, p program) {
	in.illness.Store(&illness{program: p, since: time.Now()})
	s.verdict.tellf(in.app, "%s %s", in, p)
	s.strike(in.app.name, in.unit.Name)
}

func (s *service) cure(in *instance) {
	over := *in.illness.Load()
	over.until = time.Now()
	in.illness.Store(&over)
	s.verdict.tellf(in.app, "%s recovers", in)
}

// symptoms returns the program whose flaw is in effect, or one without a flaw.
func (in *instance) symptoms() program {
	if ill := in.illness.Load(); ill != nil && ill.until.IsZero() {
		return ill.program
	}
	return program{}
}

// illDuring reports whether a flaw was in effect at any time of a period.
func (in *instance) illDuring(from, to time.Time) bool {
	ill := in.illness.Load()
	return ill != nil && !ill.since.After(to) && (ill.until.IsZero() || !ill.until.Before(from))
}

// showFlaw makes the flaw of an instance's template take effect. It returns an error if that ends the program.
func (s *service) showFlaw(in *instance) error {
	if in.flaw() == harmsMachine && !s.harmful.Load() {
		return nil
	}
	s.sicken(in, *in.unit.Spec.Program)
	switch in.flaw() {
	case failsAtOnce, failsLater:
		return errCrash
	case harmsMachine:
		s.record.silence(in.process.agent)
		s.culprits.add(in.process.agent)
		s.net.separate(in.process.sockets.host, memberHosts...)
	}
	return nil
}

var errRequestFailed = errors.New("the request has failed")

// misbehave does to a request what the faults demand. It returns an error if the response is to be a 500.
func (s *service) misbehave(in *instance, q *request, w http.ResponseWriter, r *http.Request) error {
	p := in.symptoms()
	fails := p.Flaw == failsAll || (p.Flaw == failsSome && q.luck < p.Percent)
	switch {
	case q.provokes != "":
		return provoked(q, r)
	case s.dependencyFails.Load(), time.Now().Before(in.began.Add(in.unit.Spec.Program.WarmUp)):
		return errRequestFailed
	case fails && p.Aborts:
		panic(http.ErrAbortHandler)
	case fails:
		return errRequestFailed
	case p.Flaw == crashesAtRequest, p.Flaw == crashesUnderLoad && in.load.Load() > p.MaxLoad:
		in.kill()
		hang(r)
	case p.Flaw == hangs:
		hang(r)
	case p.Flaw == breaksStreams:
		_ = http.NewResponseController(w).Flush()
		work(r, p.Lag)
		panic(http.ErrAbortHandler)
	case p.Flaw == isSlow:
		work(r, p.Lag+(slowdown-1)*time.Duration(q.seconds)*time.Second)
	}
	return nil
}

func provoked(q *request, r *http.Request) error {
	if q.provokes == hangs {
		hang(r)
	}
	return errRequestFailed
}

// hang aborts a request when its connection closes.
func hang(r *http.Request) {
	<-r.Context().Done()
	panic(http.ErrAbortHandler)
}

// work takes some time, or aborts a request whose connection closes first.
func work(r *http.Request, d time.Duration) {
	sleep(r.Context(), d)
	if r.Context().Err() != nil {
		panic(http.ErrAbortHandler)
	}
}
