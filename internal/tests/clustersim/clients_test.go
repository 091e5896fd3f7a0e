package clustersim_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/agent"
)

const (
	slowSeconds   = 2 // it fits into appGrace
	streamSeconds = 6 // it does not

	// clientPatience is that of the most patient clients. It is longer than a gateway waits for a unit.
	clientPatience = 40 * time.Second

	requestServed    = "request served"
	requestAbandoned = "request whose client gave up"
	requestJudged    = "request that had to succeed"
)

// target is what a client uses.
type target struct {
	app  *app
	unit *unit // nil for any unclaimed unit of the set
}

func (t target) host() string {
	if t.unit != nil {
		return t.unit.Name
	}
	return t.app.name
}

// request is one request of a client. Its result may be read once the clients have stopped.
type request struct {
	target
	caller
	id        int
	through   *entrance
	port      string
	body      string // empty for a GET
	emptyPost bool
	seconds   int // that the unit takes
	stream    bool
	luck      int  // below 100; a unit that fails a higher percentage of requests fails this one
	provokes  flaw // what it causes on every version, if it is from the client that provokes errors
	began     time.Time
	hadRoom   []*instance // when it began
	receiver  atomic.Pointer[instance]

	earlierReceiver atomic.Pointer[instance] // of a request that was repeated

	ended  time.Time
	code   int
	err    error
	gaveUp bool // sooner than clientPatience

	timedOut bool // after any time
}

func (q *request) method() string {
	if q.body != "" || q.emptyPost {
		return http.MethodPost
	}
	return http.MethodGet
}

func (q *request) String() string {
	return fmt.Sprintf("%s %s/%d (takes %d s) through %s", q.method(), q.host(), q.id, q.seconds, q.through.process.name)
}

// delay returns how much longer the request has taken than its unit.
func (q *request) delay() time.Duration {
	return q.ended.Sub(q.began) - time.Duration(q.seconds)*time.Second
}

// startClient sends requests to a target, without waiting for their responses, until ctx is canceled.
func (s *service) startClient(ctx context.Context, t target) {
	ports := t.app.needs().Ports
	if len(ports) == 0 {
		return
	}
	s.targets = append(s.targets, t)
	r := rand.New(rand.NewPCG(s.seed, uint64(100+len(s.targets))))
	callers := s.drawCallers(r)
	s.users.Go(func() {
		for ; ctx.Err() == nil; sleep(ctx, upTo(r, s.traffic.gap)) {
			if t.app.has("sleep") && r.IntN(s.traffic.run) == 0 {
				sleep(ctx, 5*time.Second+upTo(r, 8*time.Second))
			}
			open := s.entrances.open()
			skip := s.quiet.Load() || len(open) == 0 || (s.traffic.thin() && r.IntN(thinning) > 0)
			if skip {
				continue
			}
			q := &request{target: t, through: pick(r, open...), port: pick(r, ports...).Name, body: pick(r, "", " posted")}
			q.seconds = pick(r, 0, 0, 0, 0, 0, slowSeconds, slowSeconds, slowSeconds, slowSeconds, streamSeconds)
			q.caller, q.luck, q.emptyPost = pick(r, callers...), r.IntN(100), r.IntN(4) == 0
			q.stream = q.seconds == streamSeconds
			s.users.Go(func() { s.send(q) })
		}
	})
}

// sendBurst makes it likely that each unit has a request when the trigger begins. It wakes no app.
func (s *service) sendBurst() {
	for _, t := range s.targets {
		for range 2 * len(s.record.serving(t.app)) {
			q := &request{target: t, through: pick(s.rand, s.entrances.open()...), port: "http", body: " posted", seconds: slowSeconds}
			s.users.Go(func() { s.send(q) })
		}
	}
	s.sleep(upTo(s.rand, 500*time.Millisecond))
}

// send makes a request, and records its result.
func (s *service) send(q *request) {
	q.began, q.hadRoom = time.Now(), s.record.withRoom(q.app)
	s.record.add(q)
	defer s.record.finish(q)
	ctx, cancel := context.WithTimeout(s.ctx, cmp.Or(q.patience, clientPatience)+time.Duration(q.seconds)*time.Second)
	defer cancel()
	q.err = q.exchange(ctx)
	q.ended, q.gaveUp = time.Now(), q.err != nil && q.patience > 0 && ctx.Err() != nil
	q.timedOut = q.err != nil && ctx.Err() != nil
	switch {
	case q.err == nil:
		s.count(requestServed, 1)
	case q.gaveUp:
		s.count(requestAbandoned, 1)
	}
}

func (q *request) exchange(ctx context.Context) error {
	query := url.Values{"port": {q.port}, "from": {q.address}, "concurrency": {strconv.Itoa(q.app.concurrency)}}
	if q.unit != nil {
		query.Set("uid", string(q.unit.UID))
	}
	if q.app.has("array") { // its clients continue when it has completed, and their failures would rightly be a problem
		query.Set("uncounted", "true")
	}
	if q.app.has("http2") {
		query.Set("http2", "true")
	}
	address := fmt.Sprintf("http://%s/%d?%s", q.host(), q.id, query.Encode())
	out, err := http.NewRequestWithContext(ctx, q.method(), address, strings.NewReader(q.body))
	if err != nil {
		return err
	}
	response, err := q.through.transport.RoundTrip(out)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	q.code = response.StatusCode
	want := fmt.Sprint(q.id, q.body)
	if q.stream {
		want = strings.Repeat(".", q.seconds) + want
	}
	body, err := io.ReadAll(response.Body)
	if err == nil && (q.code != http.StatusOK || string(body) != want) {
		err = fmt.Errorf("%d %s", q.code, strings.TrimSpace(string(body)))
	}
	return err
}

// judgeRequests compares all results with what the trigger allows. The clients must have stopped.
func (s *service) judgeRequests() {
	for _, q := range s.record.requests {
		in, closedAt := q.receiver.Load(), q.through.closedAt.Load()
		report := func(c check) {
			if s.reconnecting.overlaps(q) && q.code != http.StatusNotFound {
				c = reconnectCheck
			}
			sent := q.began.Sub(s.start).Seconds()
			s.verdict.reportAtf(q.ended, c, q.app, "%s, sent at %.3f and received by %v: error: %v", q, sent, in, q.err)
		}
		switch {
		case closedAt != nil && !q.ended.Before(*closedAt):
			continue
		case q.code == http.StatusNotFound && q.unit == nil: // the set exists, so nothing excuses that
			report(requestCheck)
		case q.app.has("array"), q.provokes != "", s.metCrash(q), !q.ended.Before(s.triggeredAt) && s.excused(q):
			continue
		case q.err == nil, q.gaveUp:
			if s.maxDelay > 0 && q.delay() > s.maxDelay+q.app.wakePatience() {
				report(delayCheck)
			}
		case !q.stream && q.through.remote() && outlasts(in, q):
			report(inFlightCheck)
		case !q.stream || in == nil:
			report(requestCheck)
		case !in.stoppedBy(q.ended.Add(appGrace/2)) || in.stoppedWith(agent.ErrAsleep): // BeforeStop follows the draining
			report(streamCheck)
		}
		s.count(requestJudged, 1)
	}
}

// outlasts reports whether an instance kept serving after a request had ended. in may be nil.
func outlasts(in *instance, q *request) bool {
	return in != nil && !in.stoppedBy(q.ended.Add(appGrace/2))
}

// metCrash reports whether a request may have been on its way to a program, or in it, when that crashed.
func (s *service) metCrash(q *request) bool {
	return q.err != nil && q.code != http.StatusServiceUnavailable && len(s.record.find(func(in *instance) bool {
		receiver := q.receiver.Load()
		return in.app == q.app && (receiver == nil || receiver == in) && in.stoppedWith(errCrash) &&
			q.ended.Sub(in.stopped.Load().at).Abs() < 100*time.Millisecond
	})) > 0
}

// hadRunningUnit reports whether a unit that could take a request has been ready from a second before since until the response.
func (s *service) hadRunningUnit(q *request, since time.Time) bool {
	return len(s.record.find(func(in *instance) bool {
		matches := (q.unit == nil && !isClaimed(s.record.latest(in.unit.UID))) || (q.unit != nil && q.unit.UID == in.unit.UID)
		return in.app == q.app && matches && since.Sub(in.readyAt) > time.Second && !in.stoppedBy(q.ended.Add(time.Second))
	})) > 0
}
