package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
	"github.com/keelson-dev/keelson/store"
)

// counting is like returning, but its units first print the number of their run.
func counting(results <-chan error) agent.Runner[*job] {
	var runs atomic.Int32
	return agent.Runner[*job]{
		Run: func(ctx context.Context, t *task) error {
			_, _ = fmt.Fprintln(t.Log, "run", runs.Add(1))
			return returning(results).Run(ctx, t)
		},
		Exec: func(context.Context, *task, *agent.Exec) error { return nil },
	}
}

func (f *farm) failedOutput() string { return f.output(url.Values{"previous": {"true"}}) }

func archivingAttempts(archive func(context.Context, *job, io.Reader) error) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, ExpireAfter: time.Minute, ArchiveAttempt: archive}
	}
}

func TestACrashIsKnownTheNextMorning(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		results := make(chan error)
		core, logged := observer.New(zap.WarnLevel)
		a := f.host("a", withRunner(counting(results)), func(cfg *agent.Config) { cfg.Logger = zap.New(core) })
		spec := withPorts(agent.Policy{Restart: agent.Always})
		spec.Needs.SleepAfter = 10 * time.Second
		f.submit("j", spec)
		results <- exitError(1)
		results <- exitError(3)
		crashed := time.Now()
		pass(20 * time.Second)
		require.Equal(t, "run 1\nrun 2\nrun 3\n", f.output(nil))
		for range 3 {
			require.NoError(t, f.jobs().Exec(t.Context(), "default", "j", []string{"wake"}, client.Streams{}))
			pass(20 * time.Second)
		}
		require.NoError(t, a.stop())
		f.stop()
		time.Sleep(8 * time.Hour)
		f.start()

		require.Equal(t, "run 6\n", f.output(nil))
		require.Equal(t, "run 2\n", f.failedOutput())
		require.Equal(t, logstream.Timestamp(crashed.UnixMilli())+"run 2\n", f.output(url.Values{"previous": {"1"}, "timestamps": {"1"}}))
		s := f.job("j").Status
		require.True(t, s.Asleep())
		failure := s.LastFailure()
		require.Equal(t, &agent.Stop{Reason: "Error", Message: "exit status 3", ExitCode: 3, Agent: "a", Start: 2, At: failure.At}, failure)
		require.WithinDuration(t, crashed, failure.At.Time, time.Second)
		require.Equal(t, 2, logged.FilterMessage("the unit has failed").Len())

		saved := func() int {
			prefix := []byte("/keelson/agents/failedlogs/")
			db, err := f.cp.Store(t.Context())
			require.NoError(t, err)
			found, err := db.Range(t.Context(), store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
			require.NoError(t, err)
			return len(found.KVs)
		}
		require.Equal(t, 1, saved())
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
		pass(time.Minute)
		require.Zero(t, saved())
	})
}

func TestACrashDuringAnOutageIsSavedAfterIt(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		results := make(chan error)
		a := f.host("a", withRunner(counting(results)))
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always, OnLost: agent.Stay}))
		f.stop()
		results <- exitError(1)
		results <- exitError(2)
		pass(time.Minute)
		f.start()
		pass(time.Minute)
		require.EqualValues(t, 2, f.job("j").Status.LastFailure().ExitCode)
		require.Equal(t, "run 2\n", f.failedOutput())

		require.NoError(t, a.stop())
		withRunner(agent.Runner[*job]{Run: returning(results).Run, SavedLogBytes: -1})(&a.cfg)
		f.boot(a.cfg)
		results <- exitError(3)
		pass(5 * time.Second)
		_, err := f.jobs().Stream(t.Context(), "default", "j", "log", url.Values{"previous": {"true"}})
		require.ErrorContains(t, err, "has not saved the output", "that of an earlier failure would mislead")
	})
}

func TestEachFailedAttemptIsArchived(t *testing.T) {
	for name, last := range map[string]error{"it succeeds": nil, "it fails": exitError(3)} {
		t.Run(name, func(t *testing.T) {
			var archive atomic.Pointer[farm]
			inFarm(t, func(t *testing.T, f *farm) {
				results := make(chan error, 1)
				run := counting(results).Run
				runner := agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
					agentapi.RunOf(ctx).SetUsage(time.Duration(t.Unit.Status.Starts)*time.Second, 0)
					return run(ctx, t)
				}}
				private.Of(&runner).Backend = bareBackend{}
				f.host("a", withRunner(runner))
				f.submit("j", withRetry(agent.Retry{Limit: 2, Backoff: time.Second}))
				results <- exitError(1)
				pass(time.Minute)
				f.requireState("j", agent.Waiting, "")
				f.stop()
				archive.Store(f)
				f.start()
				results <- exitError(2)
				pass(time.Minute)
				f.expect("exit status 1, 1s, run 1\n", "exit status 2, 2s, run 2\n")

				archive.Store(nil)
				results <- last
				pass(time.Second)
				if last == nil {
					require.Equal(t, "run 2\n", f.failedOutput())
					require.Equal(t, "run 3\n", f.output(nil))
				} else {
					pass(2 * time.Minute)
					require.Equal(t, "run 3\n", f.failedOutput(), "it has not expired")
					defer f.expect("exit status 3, 3s, run 3\n")
				}
				archive.Store(f)
				pass(2 * time.Minute)
				_, err := f.jobs().Get(t.Context(), "default", "j")
				require.ErrorContains(t, err, "not found")
			}, archivingAttempts(func(_ context.Context, j *job, log io.Reader) error {
				f := archive.Load()
				if f == nil {
					return errors.New("the archive is down")
				}
				text, err := io.ReadAll(log)
				f.record(fmt.Sprintf("%s, %s, %s", j.Status.LastStop().Message, j.Status.Keelson.Usage.CPU.Duration, text))
				return err
			}))
		})
	}
}

func TestAttemptsAreArchivedAtAFullStorageQuota(t *testing.T) {
	testenv.Long(t)
	withSmallQuota(t, func(t *testing.T, f *farm, _ func() float64) {
		var calls atomic.Int32
		tenants := f.adjust
		f.adjust = func(cfg *controlplane.Config) {
			tenants(cfg)
			units := cfg.Agents[0].Runs[0].Untyped()
			units.ExpireAfter = time.Hour
			units.ArchiveAttempt = func(context.Context, kind.Instance, io.Reader) error {
				calls.Add(1)
				return nil
			}
			cfg.Agents[0].Runs[0] = units
		}
		names := fillQuota(t, func(name string) error {
			_, err := f.jobs().Create(t.Context(), newJob(name, withRetry(agent.Retry{Limit: 1})))
			return err
		})
		f.stop()
		f.start()
		f.invite()
		f.host("a", withRunner(agent.Runner[*job]{Run: func(context.Context, *task) error { return exitError(1) }}))
		pass(2 * time.Minute)
		for _, name := range names {
			f.requireState(name, agent.Failed, "a")
		}
		require.EqualValues(t, 2*len(names), calls.Load())
	})
}

func TestHistoryTakesNoWriteWithoutAFailure(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", printing("ok\n"))
		before := f.storeRevision()
		f.submit("j", withRetry(agent.Retry{Limit: 2}))
		pass(2 * time.Second)
		f.requireState("j", agent.Succeeded, "a")
		require.EqualValues(t, 5, f.storeRevision()-before, "its creation, binding, start, log and end")
		require.Nil(t, f.job("j").Status.Keelson)
	}, archivingAttempts(func(context.Context, *job, io.Reader) error { return nil }))
}
