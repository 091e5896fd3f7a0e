package agent_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// See kubernetes/kubernetes#108594.
func TestAJobThatHasEndedIsNeverReady(t *testing.T) {
	for _, lasts := range []time.Duration{0, 19 * time.Millisecond, 20 * time.Millisecond, 21 * time.Millisecond} {
		t.Run(fmt.Sprint(lasts), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.outlivingHost(func(context.Context, *task) error {
					time.Sleep(lasts)
					return nil
				})
				w, err := f.jobs().Watch(t.Context(), client.InNamespace("default"))
				require.NoError(t, err)
				defer func() { require.NoError(t, w.Close()) }()
				f.submit("j", jobSpec{})
				pass(time.Second)
				f.requireState("j", agent.Succeeded, "a")
				for last, seen := f.job("j").ResourceVersion, ""; seen != last; {
					e, err := w.Next(t.Context())
					require.NoError(t, err)
					j := e.Object.(*job)
					seen = j.ResourceVersion
					require.False(t, j.Status.Ready && j.Status.Phase != agent.Running, "%+v", j.Status)
				}
			})
		})
	}
}

// The agent has recorded the readiness, but may not have reported it. See kubernetes/kubernetes#92378.
func TestAnAdoptedContainerIsReportedAsReady(t *testing.T) {
	for name, c := range map[string]struct {
		stopsAfter time.Duration
		offline    bool
	}{
		"after the report":         {stopsAfter: time.Second},
		"soon after the start":     {stopsAfter: 10 * time.Millisecond},
		"while the report retries": {stopsAfter: time.Second, offline: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				started := make(chan struct{})
				runner := agent.Runner[*job]{Run: func(ctx context.Context, _ *task) error {
					handle := agentapi.RunOf(ctx)
					if !handle.Adopted() {
						if err := handle.Outlive(); err != nil {
							return err
						}
						f.setCut(c.offline, "a")
						close(started)
					}
					handle.Started()
					<-ctx.Done()
					return nil
				}}
				private.Of(&runner).Backend = bareBackend{}
				h := f.host("a", withRunner(runner))
				_, err := f.jobs().Create(t.Context(), newJob("j", jobSpec{}))
				require.NoError(t, err)
				<-started
				pass(c.stopsAfter)
				require.NoError(t, h.stop())
				f.setCut(false, "a")
				f.boot(h.cfg)
				pass(time.Minute)
				f.requireState("j", agent.Running, "a")
				status := f.job("j").Status
				require.EqualValues(t, 1, status.Starts)
				require.True(t, status.Ready)
			})
		})
	}
}
