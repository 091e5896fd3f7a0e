package agent_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// startSleeper runs the job j until it has fallen asleep for the first time. Each run prints the text that output has then.
func (f *farm) startSleeper(output *atomic.Value) {
	f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		fmt.Fprint(t.Log, output.Load())
		_, err := t.Listen("web")
		<-ctx.Done()
		return err
	}}))
	spec := withPorts(agent.Policy{})
	spec.Needs.SleepAfter = time.Second
	f.submit("j", spec)
	pass(2 * time.Second)
	require.True(f.t, f.job("j").Status.Asleep())
}

// wakeAndSleep returns the writes of one cycle of the job j.
func (f *farm) wakeAndSleep() (writes int64) {
	before := f.storeRevision()
	require.NoError(f.t, f.dialWeb().Close())
	pass(2 * time.Second)
	require.True(f.t, f.job("j").Status.Asleep())

	st, err := f.cp.Store(f.t.Context())
	require.NoError(f.t, err)
	watcher, err := st.Watch(f.t.Context(), store.WatchRequest{Key: []byte{0}, End: []byte{0}, Revision: before + 1})
	require.NoError(f.t, err)
	defer func() { _ = watcher.Close() }()
	for seen, last := before, f.storeRevision(); seen < last; {
		batch, err := watcher.Next(f.t.Context())
		require.NoError(f.t, err)
		for _, e := range batch.Events {
			if strings.Contains(string(e.KV.Key), "/default/j") { // the job, its log or an event about it
				writes++
			}
		}
		seen = batch.Revision
	}
	return writes
}

func TestWritesOfAWakeUpAndSleep(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var output atomic.Value
		output.Store("")
		f.startSleeper(&output)
		for _, text := range []string{"", "ok\n", ""} {
			output.Store(text)
			require.EqualValues(t, 6, f.wakeAndSleep())
			require.Equal(t, text, f.output(nil))
			require.False(t, f.job("j").Status.Keelson.NoOutput, "after a rollback, the unit could not be edited")
		}
	})
}

func TestLogOfASleepOutlastsABindingThatNeverStarts(t *testing.T) {
	var blocked atomic.Bool
	block := admission.Plugin{Name: "block", Validate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Phase == agent.Running && blocked.Load() {
			return context.DeadlineExceeded
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		var output atomic.Value
		output.Store("")
		f.startSleeper(&output)
		f.wakeAndSleep()

		blocked.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := f.jobs().Dial(ctx, "default", "j", "web")
		require.Error(t, err)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.Empty(t, f.job("j").Status.Agent)
		require.Empty(t, f.output(nil))
	}, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, block) })
}

func TestDialOutlastsASlowReportOfASleep(t *testing.T) {
	var delayed atomic.Bool
	delay := admission.Plugin{Name: "delay", Validate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Phase == agent.Stopped && delayed.CompareAndSwap(true, false) {
			time.Sleep(8 * time.Second)
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		var output atomic.Value
		output.Store("")
		f.startSleeper(&output)
		delayed.Store(true)
		require.NoError(t, f.dialWeb().Close())
		pass(1500 * time.Millisecond)
		require.False(t, delayed.Load(), "the agent has stopped the unit")
		require.True(t, f.job("j").Status.Ready)

		require.NoError(t, f.dialWeb().Close())
		require.EqualValues(t, 3, f.job("j").Status.Starts)
	}, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, delay) })
}
