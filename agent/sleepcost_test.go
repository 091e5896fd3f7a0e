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
	require.False(f.t, f.job("j").Status.Keelson.NoOutput, "a new binding has its own log")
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

// unbindingSlowly lets the agent read the response to each of a job's first sleeps before it sees the unbinding.
func unbindingSlowly(sleeps int32) func(*controlplane.Config) {
	delay := admission.Plugin{Name: "delay", Validate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Asleep() && j.Status.Keelson.Sleeps <= sleeps {
			time.Sleep(time.Millisecond)
		}
		return nil
	}}
	return func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, delay) }
}

func TestWritesOfAWakeUpAndSleep(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var output atomic.Value
		output.Store("")
		f.startSleeper(&output)
		for _, c := range []struct {
			output string
			writes int64
		}{{"", 5}, {"ok\n", 6}, {"", 5}, {"", 5}, {"", 5}} {
			output.Store(c.output)
			require.Equal(t, c.writes, f.wakeAndSleep())
			require.Equal(t, c.output, f.output(nil))
		}

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		require.Empty(t, f.output(nil), "the saved log is that of an earlier binding")
	}, unbindingSlowly(1))
}

// A member of an earlier release drops NoOutput, as this plugin does.
func TestEmptyLogOfASleepIsSavedIfNoOutputIsDropped(t *testing.T) {
	var drops atomic.Bool
	drop := admission.Plugin{Name: "drop", Mutate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Keelson != nil && drops.Load() {
			j.Status.Keelson.NoOutput = false
		}
		return nil
	}}
	drops.Store(true)
	inFarm(t, func(t *testing.T, f *farm) {
		var output atomic.Value
		output.Store("")
		f.startSleeper(&output)
		require.Empty(t, f.output(nil))
		require.EqualValues(t, 6, f.wakeAndSleep())
		require.Empty(t, f.output(nil))

		drops.Store(false)
		f.wakeAndSleep()
		require.EqualValues(t, 5, f.wakeAndSleep(), "after the upgrade")

		drops.Store(true)
		f.wakeAndSleep()
		require.EqualValues(t, 6, f.wakeAndSleep(), "after a rollback")
		require.Empty(t, f.output(nil))
	}, unbindingSlowly(10), func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, drop) })
}
