package agent_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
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

func TestRequestsOfAContainer(t *testing.T) {
	const update = "update status"
	for name, c := range map[string]struct {
		lasts    time.Duration
		spec     jobSpec
		requests []string
	}{
		"that ends at once is never reported as ready": {49 * time.Millisecond, jobSpec{}, []string{update, update}},
		"that lasts is reported without a read":        {51 * time.Millisecond, jobSpec{}, []string{update, update, update}},
		"with a port is reported without a delay":      {time.Millisecond, withPorts(agent.Policy{}), []string{update, update, update}},
	} {
		t.Run(name, func(t *testing.T) {
			var meter requestMeter
			runner := agent.Runner[*job]{Run: func(ctx context.Context, _ *task) error {
				agentapi.RunOf(ctx).Started()
				time.Sleep(c.lasts)
				return nil
			}}
			private.Of(&runner).Backend = bareBackend{}
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a", withRunner(runner))
				f.submit("j", c.spec)
				pass(time.Second)
				f.requireState("j", agent.Succeeded, "a")
				require.Equal(t, c.requests, meter.take())
			}, meter.install)
		})
	}
}

// A member of an earlier release drops the field, as this plugin does.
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
