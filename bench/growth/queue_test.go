package main

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
)

var full = flag.Bool("full", false, "run the tests at the sizes of the manual, instead of a hundredth")

// scaled returns a size of the manual, or a hundredth of it without -full.
func scaled(n int) int {
	if *full {
		return n
	}
	return max(1, n/100)
}

// cpuTime returns the CPU time of this process for each of n calls.
func cpuTime(t *testing.T, n int, call func()) time.Duration {
	runtime.GC() // or earlier work would decide whether the calls include a collection
	before, err := measure.Of(os.Getpid())
	require.NoError(t, err)
	for range n {
		call()
	}
	after, err := measure.Of(os.Getpid())
	require.NoError(t, err)
	return (after.CPU - before.CPU) / time.Duration(n)
}

func logRatio(t *testing.T, what string, few, many time.Duration) {
	t.Helper()
	t.Logf("%s: %s, then %s: %.2f times", what, measure.Span(float64(few)), measure.Span(float64(many)), many.Seconds()/few.Seconds())
}

type (
	machine = kind.Object[struct{}, struct{}]
	job     = kind.Object[jobSpec, agent.UnitStatus]
	jobSpec struct {
		Resource string `json:"resource"`
	}
)

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	jobs     = kind.Must(kind.Define[jobSpec, agent.UnitStatus]("example.com/v1", "Job"))
)

// farm is a fleet in virtual time. Each agent has one CPU and no GPU, and runs a job that does not end.
type farm struct {
	*agenttest.Fleet
	t    *testing.T
	jobs int
}

func newFarm(t *testing.T, agents int) *farm {
	offer := func(*machine) agent.Offer { return agent.Offer{Resources: agent.Resources{"cpu": 1}} }
	needs := func(j *job) agent.Needs { return agent.Needs{Resources: agent.Resources{j.Spec.Resource: 1}} }
	run := func(ctx context.Context, _ *agent.Task[*job]) error {
		<-ctx.Done()
		return nil
	}
	parts := app.Parts{app.Agents(machines).WithOffer(offer), app.Units(jobs).WithNeeds(needs).WithRun(run)}
	f := &farm{Fleet: agenttest.New(t, controlplane.Config{Parts: parts}), t: t}
	for i := range agents {
		f.Join(fmt.Sprint("machine-", i))
	}
	f.submit(agents, "cpu")
	return f
}

// submit creates jobs that need one of a resource, and returns the name of the last when all have been looked at.
func (f *farm) submit(n int, resource string) (last string) {
	for range n {
		f.jobs++
		last = fmt.Sprint("job-", f.jobs)
		j := &job{Namespace: "default", Name: last, Spec: jobSpec{Resource: resource}}
		_, err := client.For(f.Client(), jobs).Create(f.t.Context(), j)
		require.NoError(f.t, err)
		f.Advance(time.Millisecond) // a recorder drops the events of a burst
	}
	f.Advance(2 * time.Minute)
	return last
}

// TestRest compares 100 agents at rest without a queue and with 1,000 waiting jobs.
func TestRest(t *testing.T) {
	for _, c := range []struct{ name, resource, reason string }{
		{name: "fit nowhere", resource: "gpu", reason: "Unschedulable"},
		{name: "wait for their turn", resource: "cpu"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFarm(t, scaled(100))
				minute := func() { f.Advance(time.Minute) }
				without := cpuTime(t, 10, minute)

				f.submit(scaled(1000), c.resource)
				f.Advance(10 * time.Minute) // a namespace gets 100 reasons a minute
				page, err := client.For(f.Client(), jobs).List(t.Context())
				require.NoError(t, err)
				waiting := 0
				for _, j := range page.Items {
					if j.Status.Phase == agent.Waiting && j.Status.Reason == c.reason {
						waiting++
					}
				}
				require.Equal(t, scaled(1000), waiting)

				logRatio(t, "a minute at rest", without, cpuTime(t, 10, minute))
			})
		})
	}
}

// TestPage compares a job's page in the dashboard, and its explanation, beside 1,000 and 10,000 waiting jobs.
func TestPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, admin := newFarm(t, 5), authn.User{Name: "ann", Groups: []string{authn.GroupMasters}}
		user := func(*http.Request) (authn.User, bool) { return admin, true }
		ui, err := dashboard.NewWithConfig(f.ControlPlane(), dashboard.Config{User: user})
		require.NoError(t, err)
		api, unschedulable := f.ControlPlane().HandlerFor(admin), f.submit(1, "gpu")
		waiting := f.submit(scaled(1000), "cpu")

		const (
			page    = "/?kind=jobs.example.com&object=default/"
			explain = "/keelson/v1/explain?resource=jobs.example.com&namespace=default&name="
		)
		requests := []struct {
			name    string
			handler http.Handler
			target  string
			calls   int
		}{
			{name: "the page of a running job", handler: ui, target: page + "job-1", calls: 100},
			{name: "the page of a waiting job", handler: ui, target: page + waiting, calls: 100},
			{name: "the page of a job that fits nowhere", handler: ui, target: page + unschedulable, calls: 100},
			{name: "the events of a waiting job", handler: ui, target: page + waiting + "&tab=Events", calls: 100},
			{name: "explain for a running job", handler: api, target: explain + "job-1", calls: 2000},
			{name: "explain for a waiting job", handler: api, target: explain + waiting, calls: 2000},
		}
		measureAll := func() (times []time.Duration) {
			for _, r := range requests {
				times = append(times, cpuTime(t, scaled(r.calls), func() {
					w := httptest.NewRecorder()
					r.handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, r.target, http.NoBody))
					require.Equal(t, http.StatusOK, w.Code, w.Body)
				}))
			}
			return times
		}

		measureAll() // to warm up
		few := measureAll()
		f.submit(scaled(9000), "cpu")
		for i, many := range measureAll() {
			logRatio(t, requests[i].name, few[i], many)
		}
	})
}
