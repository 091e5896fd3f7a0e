package agent_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// requestMeter lists the requests about jobs that reach a control plane over the network.
type requestMeter struct {
	mu       sync.Mutex
	requests []string
}

func (m *requestMeter) install(cfg *controlplane.Config) {
	cfg.Audit = &audit.Config{Writer: audit.Func(func(line []byte) error {
		var e audit.Event
		err := json.Unmarshal(line, &e)
		ref := e.ObjectRef
		forJobs := ref != nil && ref.Resource == "jobs"
		if forJobs && e.Verb != "watch" && e.Verb != "list" {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.requests = append(m.requests, strings.TrimSpace(e.Verb+" "+ref.Subresource))
		}
		return err
	})}
}

func (m *requestMeter) take() (requests []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	requests, m.requests = m.requests, nil
	return requests
}

func (f *farm) storeRevision() int64 {
	page, err := f.jobs().List(f.t.Context())
	require.NoError(f.t, err)
	return page.Revision
}

func printing(text string) func(*agent.Config) {
	return withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
		_, err := fmt.Fprint(t.Log, text)
		return err
	}})
}

// The create is a request too, but the test makes it in process.
func TestWritesAndRequestsOfAJob(t *testing.T) {
	for name, c := range map[string]struct {
		output   string
		policy   agent.Policy
		writes   int64
		requests []string
	}{
		"without output": {"", agent.Policy{}, 4, []string{"update status", "update status"}},
		"with output":    {"ok\n", agent.Policy{}, 5, []string{"update status", "create keelson-saved-log", "update status"}},
		"at most once":   {"", agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}, 4, []string{"update status", "update status"}},
	} {
		t.Run(name, func(t *testing.T) {
			var meter requestMeter
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.host("a", printing(c.output))
				before := f.storeRevision()
				f.submit("j", withPolicy(c.policy))
				f.requireState("j", agent.Succeeded, "a")
				require.Equal(t, c.requests, meter.take())
				require.Equal(t, c.writes, f.storeRevision()-before)
				require.EqualValues(t, 1, f.job("j").Status.Starts)

				require.NoError(t, a.stop())
				f.stop()
				f.start()
				require.Equal(t, c.output, f.output(nil), "without the agent, and after a restart")
			}, meter.install)
		})
	}
}

// asContainer runs jobs as a Backend does. It calls then when the container has started.
func asContainer(then func()) func(*agent.Config) {
	runner := agent.Runner[*job]{Run: func(ctx context.Context, _ *task) error {
		agentapi.RunOf(ctx).Started()
		then()
		return nil
	}}
	private.Of(&runner).Backend = bareBackend{}
	return withRunner(runner)
}

// Only a job that lasts is reported as ready, and that needs no read.
func TestRequestsOfAContainer(t *testing.T) {
	for lasts, updates := range map[time.Duration]int{19 * time.Millisecond: 2, 21 * time.Millisecond: 3} {
		t.Run(lasts.String(), func(t *testing.T) {
			var meter requestMeter
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a", asContainer(func() { time.Sleep(lasts) }))
				f.submit("j", jobSpec{})
				pass(time.Second)
				f.requireState("j", agent.Succeeded, "a")
				require.Equal(t, slices.Repeat([]string{"update status"}, updates), meter.take())
			}, meter.install)
		})
	}
}

func TestAwaitedContainerIsReadyAtOnce(t *testing.T) {
	for name, spec := range map[string]jobSpec{
		"with a port": withPorts(agent.Policy{}),
		"with data":   {Needs: agent.Needs{Data: agent.Data{Keep: true}}},
		"a service":   withPolicy(agent.Policy{Restart: agent.Always}),
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				started := make(chan struct{}, 10)
				f.host("a", asContainer(func() {
					started <- struct{}{}
					time.Sleep(time.Second)
				}))
				_, err := f.jobs().Create(t.Context(), newJob("j", spec))
				require.NoError(t, err)
				<-started
				synctest.Wait()
				require.True(t, f.job("j").Status.Ready)
			})
		})
	}
}

func TestEmptyLogIsSavedIfNoOutputIsDropped(t *testing.T) {
	var meter requestMeter
	drop := admission.Plugin{Name: "drop", Mutate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Keelson != nil {
			j.Status.Keelson.NoOutput = false
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", printing(""))
		f.submit("j", jobSpec{})
		require.Equal(t, []string{"update status", "update status", "create keelson-saved-log"}, meter.take())
		require.NoError(t, a.stop())
		require.Empty(t, f.output(nil))
	}, func(cfg *controlplane.Config) {
		meter.install(cfg)
		cfg.Admission = append(cfg.Admission, drop)
	})
}

func TestLogThatWasNotSavedIsNotShownAsEmpty(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", withRunner(agent.Runner[*job]{Run: f.runJob, SavedLogBytes: -1}))
		f.submit("j", jobSpec{Seconds: 1})
		pass(2 * time.Second)
		require.NoError(t, a.stop())
		_, err := f.jobs().Stream(t.Context(), "default", "j", "log", nil)
		require.ErrorContains(t, err, "cannot reach")
	})
}

// The unit changes while the agent's first write is under way.
func TestStartFromAStaleCopy(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		change func(*jobSpec)
		starts int32
	}{
		"it starts once, with the new spec": {func(s *jobSpec) { s.Lingers = 7 }, 1},
		"a canceled unit does not start":    {func(s *jobSpec) { s.Needs.Canceled = true }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var once sync.Once
			var started *farm
			interfere := admission.Plugin{Name: "interfere", Mutate: func(_ context.Context, r *admission.Request) (err error) {
				if j, ok := r.Object.(*job); ok && r.Subresource == "status" && j.Status.Phase == agent.Running {
					once.Do(func() { err = started.edit(c.change) })
				}
				return err
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				started = f
				f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
					f.record(fmt.Sprint("lingers ", t.Unit.Spec.Lingers))
					return nil
				}}))
				f.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}))
				pass(5 * time.Second)
				require.True(t, f.job("j").Status.Ended())
				require.Equal(t, c.starts, f.job("j").Status.Starts)
				if c.starts == 0 {
					f.expect()
				} else {
					f.expect("lingers 7")
				}
			}, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, interfere) })
		})
	}
}
