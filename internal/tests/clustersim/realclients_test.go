package clustersim_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// The route marks the requests for these paths as uncounted. Every version serves the first, and never responds to the second.
const (
	healthPath = "/healthz"
	pollPath   = "/poll"
)

const (
	balancerAddress = "10.0.5.200:1"

	countsJudged = "gateway whose counts had to equal those of its clients"
)

// ofTraffic completes a trigger about what real clients do. Its users are patient, and all arrive from one address.
func ofTraffic(name string, run func(*service)) trigger {
	return trigger{name: name, run: run, shapes: replicated, without: "no-ports sleep", alone: true, traffic: true}
}

// startMonitors sends marked requests from several addresses, each of which is abandoned after some time. No check judges their results.
func (s *service) startMonitors(path string, gap, patience time.Duration) {
	a, r := s.apps[0], rand.New(rand.NewPCG(s.seed, 98))
	s.verdict.tellf(a, "monitors ask for %s at least every %v", path, gap)
	send := func(e *entrance, monitor int) {
		ctx, cancel := context.WithTimeout(s.using, patience)
		defer cancel()
		address := fmt.Sprintf("http://%s%s?port=http&concurrency=%d&from=10.0.5.%d:1", a.name, path, a.concurrency, monitor)
		out, _ := http.NewRequestWithContext(ctx, http.MethodGet, address, nil) // the address is valid
		if response, err := e.transport.RoundTrip(out); err == nil {
			_, _ = io.Copy(io.Discard, response.Body)
			_ = response.Body.Close()
		}
	}
	s.users.Go(func() {
		for ; s.using.Err() == nil; sleep(s.using, upTo(r, gap)) {
			if open := s.entrances.open(); len(open) > 0 {
				e, monitor := pick(r, open...), r.IntN(4)
				s.users.Go(func() { send(e, monitor) })
			}
		}
	})
}

// rollOutUseless returns a trigger whose template fails every user, while it passes the health checks, which are most of the requests.
func rollOutUseless(f flaw) func(*service) {
	return func(s *service) {
		a := s.apps[0]
		s.excused = excuseAll
		s.startMonitors(healthPath, s.traffic.gap/4, time.Second)
		s.sleep(2 * reportTime)

		s.releaseProgram(1, s.drawProgram(f))
		s.sleep(a.proof() + 100*time.Second)
		s.checkUseless(a, f)
	}
}

// checkUseless checks that a template with a flaw has not become stable, and undoes its rollout.
func (s *service) checkUseless(a *app, f flaw) {
	set, err := client.For(s.client(), unitSets).Get(s.ctx, "default", a.name)
	if s.must("read "+a.name, err) && set.Status.StableRevision != 1 {
		s.verdict.reportf(uselessCheck, a, "a template that %s has become stable", f)
	}
	s.release(0, "")
}

// rollOutBetweenBatches rolls out a template that fails every user, while the only requests come in batches, often from hasty clients.
func (s *service) rollOutBetweenBatches() {
	a, f := s.apps[0], pick(s.rand, failsAll, hangs)
	who := caller{address: balancerAddress, patience: pick(s.rand, 100*time.Millisecond, 0)}
	size, silence := 10+s.rand.IntN(30), 35*time.Second+upTo(s.rand, 85*time.Second)
	s.verdict.tellf(a, "clients with a patience of %v send %d requests every %v", who.patience, size, silence)
	sendBatch := func() {
		for range size {
			q := &request{target: target{app: a}, caller: who, through: pick(s.rand, s.entrances.open()...), port: "http"}
			s.users.Go(func() { s.send(q) })
			s.sleep(upTo(s.rand, 100*time.Millisecond))
		}
	}

	s.excused = excuseAll
	s.quiet.Store(true)
	defer s.quiet.Store(false)
	sendBatch()
	before := upTo(s.rand, silence)
	s.wait(before)
	s.releaseProgram(1, s.drawProgram(f))
	s.wait(silence - before)
	sendBatch()
	s.wait(silence)
	s.checkUseless(a, f)
}

// rollOutCold rolls out a good template, each of whose units fails its first requests.
func (s *service) rollOutCold() {
	s.excused = func(q *request) bool { return q.code == http.StatusInternalServerError }
	s.strikeApps()
	s.releaseProgram(1, program{WarmUp: upTo(s.rand, 5*time.Second)})

	a := s.apps[0]
	waits := time.Duration(a.size()) * time.Minute // each step may wait until its failures are a minute old
	s.await(progressCheck, a, settleBound+a.readyTime()+waits, func(ctx context.Context) error { return a.settled(ctx, s.client()) })
}

// rollOutAmongPolls rolls out a good template, while clients abandon long polls.
func (s *service) rollOutAmongPolls() {
	s.startMonitors(pollPath, s.traffic.gap, between(s.rand, time.Second, clientPatience))
	s.sleep(2 * reportTime)
	s.rollOutGood()
}

// reportCounter is a gateway's client. It adds up what the gateway reports about each set.
type reportCounter struct {
	client.Client

	mu    sync.Mutex
	bySet map[string]evidence.Counts
}

// Server passes on the optional method by which a gateway tells the members apart.
func (c *reportCounter) Server() string {
	if remote, ok := c.Client.(interface{ Server() string }); ok {
		return remote.Server()
	}
	return ""
}

func (c *reportCounter) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	var report gatewayapi.Report
	if gatewayapi.IsReport(req) && json.Unmarshal(req.Call.Body, &report) == nil {
		for _, set := range report.Requests.Sets {
			c.add(set.Name, set.Rows)
		}
	}
	return c.Client.Do(ctx, req)
}

// add adds the rows that have all requests, and returns the sum so far.
func (c *reportCounter) add(set string, rows []evidence.Row) evidence.Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.bySet[set]
	for _, row := range rows {
		if row.Against == "" {
			sum.Add(row.Counts)
		}
	}
	c.bySet[set] = sum
	return sum
}

// checkCounts checks that each gateway has reported each request for a set once, by what its client got. The clients must have stopped.
func (s *service) checkCounts(a *app) {
	s.sleep(2 * reportTime)
	for _, e := range s.entrances.open() {
		var sent, failed, unclear int64
		for _, q := range s.record.requests {
			if q.through != e || q.app != a || q.unit != nil {
				continue
			}
			sent++
			in := q.receiver.Load()
			switch {
			case q.err == nil, q.timedOut && q.code == http.StatusOK: // a client that leaves a response looks like one that has had enough
			case in != nil && in.stoppedBy(q.ended.Add(appGrace+hookTime)): // a planned stop may cut a request
				unclear++
			default:
				failed++
			}
		}

		s.count(countsJudged, 1)
		got := e.reports.add(a.name, nil)
		got.Hung += got.Abandoned // its clients cannot tell them apart
		if got.Total() != sent || got.Bad() < failed || got.Bad() > failed+unclear {
			s.verdict.reportf(countCheck, a, "%s has reported that %d of %d requests failed, but its clients saw %d to %d of %d fail",
				e.process.name, got.Bad(), got.Total(), failed, failed+unclear, sent)
		}
	}
}
