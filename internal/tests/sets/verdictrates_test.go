package sets_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

var (
	firstVerdictSeed = flag.Uint64("verdict-seed", 2, "the first seed of TestVerdictRates; the default has a small set, which is cheap")
	verdictSeeds     = flag.Uint64("verdict-seeds", 1, "how many seeds TestVerdictRates runs for each case")
)

// verdictCase is how the two templates of a rollout respond, and what should become of it. All clients have one address.
type verdictCase struct {
	name                string
	leastRate, mostRate float64 // of the users, in requests a second; 0 means no traffic, and 100
	batches             bool    // instead, with 35 to 120 s of silence between them
	adjust              func(*trialSetting)

	fails func(*trialRequest) bool // nil means never
	how   failure

	checks   float64 // health checks for each request of a user; every version passes them
	unmarked bool    // the route counts them
	polls    bool    // the new template responds to a fifth of the requests after 20 s
	cut      bool    // the machine of a new unit is cut off for the time of the outage

	good         bool // it should complete
	missesPer100 int  // how often it may end otherwise
	recovers     bool // from 30 s after the first failure, nearly all requests are served
	prompt       bool // it is stopped within 20 s, at the median
	timely       bool // it takes at most 1.2 times as long as with a set that opts out, at the median
}

type failure int

const (
	with500 failure = iota
	byHanging
	byBreaking // each response is a stream
)

// trialRequest is what a unit knows of a request.
type trialRequest struct {
	updated, inOutage bool
	cold, overflows   bool    // see trialSetting.WarmUp and poolSize
	client            int     // from 0 to 9
	luck              float64 // from 0 to 1
}

// poolSize is how many requests a unit with a bounded pool serves at once.
const poolSize = 4

func isUpdated(q *trialRequest) bool { return q.updated }

func isCold(q *trialRequest) bool { return q.updated && q.cold }

// isSlowRoute is true for requests that outlast their clients with both templates.
func isSlowRoute(q *trialRequest) bool { return q.luck < 0.3 }

// beColdInABatch begins the rollout just before a batch.
func beColdInABatch(s *trialSetting) { s.IntoSilence = s.Silence - 1500*time.Millisecond }

func proveEachStep(s *trialSetting) { s.MinReadySeconds = 15 }

func bePatient(s *trialSetting) { s.Patience = time.Minute }

// provePatiently gives half of the small sets a proof that outlasts a long poll.
func provePatiently(s *trialSetting) {
	if bePatient(s); s.Replicas < 10 && s.Seed%2 == 0 {
		s.MinReadySeconds = 60
	}
}

func loadPools(s *trialSetting) {
	s.Latency, s.Rate, s.Concurrency = time.Second, 0.6*poolSize*float64(s.Replicas), min(s.Concurrency, poolSize)
}

// beImpatient makes the clients give up after 100 ms. In half of the sets, that is too soon after the usual latency to suspect a unit.
func beImpatient(s *trialSetting) {
	s.Patience = 100 * time.Millisecond
	if s.Seed%2 == 0 {
		s.Latency = 60 * time.Millisecond
	}
}

func failsAFifth(q *trialRequest) bool { return q.updated && q.luck < 0.2 }

var verdictCases = []verdictCase{
	{name: "fails all", leastRate: 1, recovers: true, prompt: true, fails: isUpdated},
	{name: "hangs", leastRate: 1, recovers: true, fails: isUpdated, how: byHanging},
	{name: "breaks", leastRate: 1, mostRate: 4, adjust: bePatient, fails: isUpdated, how: byBreaking},
	{name: "fails, marked", leastRate: 1, mostRate: 3, checks: 10, fails: isUpdated},
	{name: "hangs, marked", leastRate: 1, mostRate: 2, checks: 5, fails: isUpdated, how: byHanging},
	{name: "breaks, marked", leastRate: 1, mostRate: 2, checks: 5, adjust: bePatient, fails: isUpdated, how: byBreaking},
	{name: "fails, unmarked", leastRate: 1, mostRate: 1, checks: 100, unmarked: true, missesPer100: 100, fails: isUpdated},
	{name: "fails a fifth", leastRate: 20, missesPer100: 10, fails: failsAFifth},
	{name: "fails, batches", batches: true, fails: isUpdated},
	{name: "hangs, batches", batches: true, fails: isUpdated, how: byHanging},
	{name: "a fifth, batches", batches: true, missesPer100: 20, fails: failsAFifth},
	{name: "hangs, 100 ms", leastRate: 1, mostRate: 30, adjust: beImpatient, recovers: true, fails: isUpdated, how: byHanging},
	{name: "hangs, both", batches: true, adjust: beImpatient, fails: isUpdated, how: byHanging},

	{name: "cold start", leastRate: 1, good: true, missesPer100: 1, fails: isCold},
	{name: "cold, in steps", leastRate: 1, mostRate: 10, good: true, missesPer100: 1, adjust: proveEachStep, fails: isCold},
	{name: "long polls", leastRate: 1, mostRate: 10, good: true, missesPer100: 1, adjust: provePatiently, polls: true},
	{name: "bounded pool", good: true, missesPer100: 1, adjust: loadPools, fails: func(q *trialRequest) bool { return q.overflows }},
	{name: "one client", leastRate: 1, good: true, missesPer100: 1, fails: func(q *trialRequest) bool { return q.client == 0 }},
	{name: "machine cut", leastRate: 1, mostRate: 30, good: true, missesPer100: 1, cut: true},
	{name: "dependency", leastRate: 1, good: true, missesPer100: 1, fails: func(q *trialRequest) bool { return q.inOutage }},
	{name: "good, batches", batches: true, good: true, missesPer100: 1},
	{name: "cold, batches", batches: true, good: true, missesPer100: 1, adjust: beColdInABatch, fails: isCold},
	{
		name: "good, 100 ms", leastRate: 1, mostRate: 30, good: true, missesPer100: 1,
		adjust: beImpatient, fails: isSlowRoute, how: byHanging,
	},
	{name: "good, both", batches: true, good: true, missesPer100: 1, adjust: beImpatient, fails: isSlowRoute, how: byHanging},
	{name: "good", leastRate: 1, good: true, timely: true},
	{name: "no traffic", good: true, timely: true},
}

// TestVerdictRates measures how often rollouts are stopped, with a control plane, agents and a gateway. It prints its table with -v.
// A seed fixes the set and its traffic, but not the gateway's draws, so a miss may take several runs to repeat.
func TestVerdictRates(t *testing.T) {
	testenv.Long(t)
	results := map[string][]trialResult{}
	unjudged := map[trialSetting]time.Duration{} // a set that opts out takes as long whatever its responses are
	for seed := *firstVerdictSeed; seed < *firstVerdictSeed+*verdictSeeds; seed++ {
		for _, c := range verdictCases {
			t.Run(fmt.Sprint(c.name, "/", seed), func(t *testing.T) {
				setting := c.drawSetting(seed)
				r := runTrial(t, c, setting, true)
				if c.timely && !r.stopped {
					if unjudged[setting] == 0 {
						unjudged[setting] = runTrial(t, c, setting, false).took
					}
					r.relative = r.took.Seconds() / unjudged[setting].Seconds()
				}
				t.Logf("%+v: %+v", setting, r)
				results[c.name] = append(results[c.name], r)
			})
		}
	}
	for _, c := range verdictCases {
		if len(results[c.name]) > 0 { // -run may have skipped it
			c.check(t, results[c.name])
		}
	}
}

func (c verdictCase) check(t *testing.T, results []trialResult) {
	leastServed := 0.9
	if c.how == byHanging { // at one request a second from patient clients, a template takes longer to use up its allowance
		leastServed = 0.8
	}
	var stopped int
	var missed, unserved []uint64
	var shares, times []float64
	var took []time.Duration
	for _, r := range results {
		took = append(took, r.took.Round(time.Second))
		if r.stopped {
			stopped++
		}
		if r.stopped == c.good {
			missed = append(missed, r.seed)
		}
		if r.relative > 0 {
			times = append(times, r.relative)
		}
		if c.recovers {
			shares = append(shares, r.served)
		}
		if c.recovers && r.served < leastServed {
			unserved = append(unserved, r.seed)
		}
	}
	slices.Sort(shares)
	slices.Sort(times)
	slices.Sort(took)
	median := took[len(took)/2]
	row := fmt.Sprintf("%-16s stopped %d of %d; took: median %v, most %v", c.name, stopped, len(results), median, took[len(took)-1])
	if len(shares) > 0 {
		row += fmt.Sprintf("; served after 30 s: median %.2f, least %.2f", shares[len(shares)/2], shares[0])
	}
	if len(times) > 0 {
		row += fmt.Sprintf("; relative time: median %.2f, most %.2f", times[len(times)/2], times[len(times)-1])
	}
	t.Log(row)

	// Rounding up, and a least number of times for a median, keep a run with few seeds from failing by chance.
	if allowed := (len(results)*c.missesPer100 + 99) / 100; len(missed) > allowed {
		t.Errorf("%s: the seeds %v had the wrong outcome; want at most %d", c.name, missed, allowed)
	}
	if len(unserved) > 0 {
		t.Errorf("%s: the seeds %v served less than %v of the requests", c.name, unserved, leastServed)
	}
	if c.prompt && len(took) >= 20 && median > 20*time.Second {
		t.Errorf("%s: the median time is %v; want at most 20s", c.name, median)
	}
	if c.timely && len(times) >= 20 && times[len(times)/2] > 1.2 {
		t.Errorf("%s: the median relative time is %.2f; want at most 1.2", c.name, times[len(times)/2])
	}
}

// trialSetting is what a seed decides. Its fields are exported so that durations print as such.
type trialSetting struct {
	Seed                  uint64
	Rate                  float64
	Replicas, Concurrency int
	Patience              time.Duration // of the clients
	MinReadySeconds       int32

	Latency    time.Duration // of a request that is served
	WarmUp     time.Duration // for which each unit is cold once it is ready
	BreakAfter time.Duration // see byBreaking

	// A dependency fails a share of the requests for a while. OutageFrom is relative to the start of the rollout.
	OutageFrom, OutageFor time.Duration
	OutageShare           float64

	// A Batch of requests is spread over BatchFor. The rollout begins IntoSilence after the last of BatchesBefore.
	Batch, BatchesBefore           int
	BatchFor, Silence, IntoSilence time.Duration
}

func (c verdictCase) drawSetting(seed uint64) trialSetting {
	random := rand.New(rand.NewPCG(seed, 1))
	s := trialSetting{
		Seed:        seed,
		Replicas:    2 + random.IntN(19),
		Concurrency: []int{0, 0, 1, 10}[random.IntN(4)],
		Patience:    []time.Duration{5 * time.Second, time.Minute}[random.IntN(2)],
		OutageFrom:  time.Duration(random.IntN(15)-5) * time.Second,
		OutageFor:   time.Duration(10+random.IntN(50)) * time.Second,
		OutageShare: []float64{0.2, 0.5, 1}[random.IntN(3)],
	}
	if at := random.Float64(); c.leastRate > 0 {
		s.Rate = math.Round(10*c.leastRate*math.Pow(cmp.Or(c.mostRate, 100)/c.leastRate, at)) / 10
	}
	s.Latency = 20 * time.Millisecond
	s.WarmUp, s.BreakAfter = time.Duration(1+random.IntN(5))*time.Second, time.Duration(1+random.IntN(30))*time.Second
	if c.batches {
		s.Batch, s.BatchesBefore = 20+random.IntN(81), 1+random.IntN(3)
		s.BatchFor, s.Silence = time.Duration(random.IntN(5))*time.Second, time.Duration(35+random.IntN(86))*time.Second
		s.IntoSilence = time.Duration(random.Int64N(int64(s.Silence))).Truncate(time.Second)
	}
	if c.adjust != nil {
		c.adjust(&s)
	}
	return s
}

type trialResult struct {
	seed     uint64
	stopped  bool
	message  string        // of the condition Progressing
	took     time.Duration // until the rollout stopped or completed
	relative float64       // took, divided by that of a set that opts out; 0 if it was not measured
	served   float64       // see rolloutTrial.measureRecovery
}

func (r trialResult) String() string {
	return fmt.Sprintf("stopped %t after %v, relative time %.2f, served %.2f: %s", r.stopped, r.took, r.relative, r.served, r.message)
}

// rolloutTrial is one rollout from the version 1 to 2. A unit takes a second to start.
type rolloutTrial struct {
	*farm
	verdictCase
	trialSetting
	gateway *gateway.Gateway
	random  *rand.Rand // belongs to send
	rollsAt time.Time
	agents  map[string]*agenttest.Agent

	firstFailure atomic.Pointer[time.Time] // when that request reached its unit
	requests     sync.WaitGroup
	sent, served atomic.Int32 // of the requests that began after the time to recover
}

const (
	trafficBeforeRollout = 6 * time.Second // enough for a report
	timeToRecover        = 30 * time.Second
)

func runTrial(t *testing.T, c verdictCase, setting trialSetting, judged bool) (result trialResult) {
	synctest.Test(t, func(t *testing.T) {
		r := &rolloutTrial{farm: &farm{Fleet: agenttest.New(t, config()), t: t}, verdictCase: c, trialSetting: setting}
		r.random = rand.New(rand.NewPCG(setting.Seed, 2))
		r.agents = map[string]*agenttest.Agent{}
		for _, name := range []string{"a", "b", "c"} {
			r.agents[name] = r.addHostThatRuns(name, 20, r.serve)
		}
		r.createWithNeeds(setSpec{Replicas: new(int32(r.Replicas))}, agent.Needs{Ports: []agent.Port{{Name: "http"}}})
		require.NoError(t, r.annotate(agentapi.JudgeRequestsAnnotation, strconv.FormatBool(judged)))
		var err error
		r.gateway, err = gateway.New(r.Client(), servers.Kind(), func(request *http.Request) (gateway.Target, error) {
			marked := request.URL.Path == "/healthz" && !r.unmarked
			return gateway.Target{Namespace: "default", Set: "web", Port: "http", Concurrency: r.Concurrency, Uncounted: marked}, nil
		}, gateway.Config{})
		require.NoError(t, err)
		defer r.gateway.Close()
		result = r.run()
	})
	return result
}

func (r *rolloutTrial) run() trialResult {
	before := trafficBeforeRollout
	if r.batches {
		before = time.Duration(r.BatchesBefore)*(r.BatchFor+r.Silence) - r.Silence + r.IntoSilence
	}
	r.rollsAt = time.Now().Add(before)
	stop := r.startTraffic()
	defer stop()
	r.Advance(before)
	r.change(func(s *setSpec) { s.Template.Spec.Version, s.MinReadySeconds = "2", r.MinReadySeconds })
	if r.cut {
		r.cutNewMachine()
	}
	ended := r.awaitOutcome()
	result := trialResult{
		seed: r.Seed, stopped: ended.Status.StableRevision != 2, message: message(ended, "Progressing"), took: time.Since(r.rollsAt),
	}
	if r.recovers && result.stopped {
		result.served = r.measureRecovery(stop)
	}
	return result
}

func (r *rolloutTrial) cutNewMachine() {
	r.Advance(2*time.Second + r.OutageFrom.Abs()/2)
	units := r.servers()
	machine := r.agents[hostOf(units[slices.IndexFunc(units, func(s *server) bool { return version(s) == "2" })])]
	machine.Cut()
	r.Advance(r.OutageFor)
	machine.Heal()
}

// measureRecovery returns the share that is served of the requests from 30 to 60 s after the first failure. If the new units are gone
// before that, nothing changes any more, so it saves CPU time: the traffic pauses, and resumes for about 20 requests.
func (r *rolloutTrial) measureRecovery(stop func()) float64 {
	first := r.firstFailure.Load()
	require.NotNil(r.t, first, "the rollout has stopped without a failure")
	from := first.Add(timeToRecover)
	for time.Now().Before(from) && r.tally(version)["2"] > 0 {
		r.Advance(time.Second)
	}
	if time.Now().Before(from) {
		stop()
		r.Advance(time.Until(from))
		stop = r.startTraffic()
		r.Advance(time.Duration(20 / r.Rate * float64(time.Second)))
	} else {
		r.Advance(time.Until(from.Add(30 * time.Second)))
	}
	stop()
	return float64(r.served.Load()) / float64(max(1, r.sent.Load()))
}

// startTraffic sends requests at random times, however many are open. After stop, all have ended.
func (r *rolloutTrial) startTraffic() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	r.requests.Go(func() {
		for r.batches && ctx.Err() == nil {
			for range r.Batch {
				r.send()
				rungroup.Sleep(ctx, r.BatchFor/time.Duration(r.Batch))
			}
			rungroup.Sleep(ctx, r.Silence)
		}

		rate := r.Rate * (1 + r.checks)
		for rate > 0 && rungroup.Sleep(ctx, time.Duration(r.random.ExpFloat64()/rate*float64(time.Second))) {
			if r.checks > 0 && r.random.Float64()*rate > r.Rate {
				r.requests.Go(func() { r.get("/healthz") })
			} else {
				r.send()
			}
		}
	})
	return func() {
		cancel()
		r.requests.Wait()
	}
}

func (r *rolloutTrial) send() {
	client, luck := r.random.IntN(10), r.random.Float64()
	first := r.firstFailure.Load()
	counts := first != nil && time.Since(*first) >= timeToRecover
	r.requests.Go(func() {
		if served := r.get(fmt.Sprintf("/?%d,%f", client, luck)); counts {
			r.sent.Add(1)
			if served {
				r.served.Add(1)
			}
		}
	})
}

// get acts as an HTTP server, for which the gateway aborts a response that breaks.
func (r *rolloutTrial) get(target string) (served bool) {
	ctx, cancel := context.WithTimeout(context.WithValue(r.t.Context(), http.ServerContextKey, new(http.Server)), r.Patience)
	defer cancel()
	defer func() {
		if err, _ := recover().(error); err != nil && !errors.Is(err, http.ErrAbortHandler) {
			panic(err)
		}
	}()
	w := httptest.NewRecorder()
	r.gateway.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, target, nil))
	return w.Code == http.StatusOK && ctx.Err() == nil
}

func (r *rolloutTrial) serve(ctx context.Context, task *agent.Task[*server]) error {
	if !rungroup.Sleep(ctx, time.Second) {
		return nil
	}
	l, err := task.Listen("http")
	if err != nil {
		return err
	}
	updated, warmAt := version(task.Unit) == "2", time.Now().Add(r.WarmUp)
	var pool atomic.Int32
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		defer pool.Add(-1)
		r.respond(w, request, trialRequest{updated: updated, cold: time.Now().Before(warmAt), overflows: pool.Add(1) > poolSize})
	})}
	_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
	return errors.Join(web.Serve(l), web.Close())
}

func (r *rolloutTrial) respond(w http.ResponseWriter, request *http.Request, q trialRequest) {
	if request.URL.Path == "/healthz" {
		return
	}
	if _, err := fmt.Sscanf(request.URL.RawQuery, "%d,%f", &q.client, &q.luck); err != nil {
		r.t.Errorf("the query %q: %v", request.URL.RawQuery, err)
	}
	intoOutage := time.Since(r.rollsAt) - r.OutageFrom
	q.inOutage = intoOutage >= 0 && intoOutage < r.OutageFor && q.luck < r.OutageShare

	if r.how == byBreaking {
		_ = http.NewResponseController(w).Flush() // the client may have left
		rungroup.Sleep(request.Context(), r.BreakAfter)
	}
	if r.polls && q.updated && q.luck < 0.2 {
		rungroup.Sleep(request.Context(), 20*time.Second)
	}
	if r.fails == nil || !r.fails(&q) {
		rungroup.Sleep(request.Context(), r.Latency)
		return
	}

	r.firstFailure.CompareAndSwap(nil, new(time.Now()))
	switch r.how {
	case with500:
		w.WriteHeader(http.StatusInternalServerError)
	case byHanging:
		<-request.Context().Done()
	case byBreaking:
		panic(http.ErrAbortHandler)
	}
}
