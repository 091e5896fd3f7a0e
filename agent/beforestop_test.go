package agent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// handingOver returns a runner whose BeforeStop is recorded, and then calls hook.
func (f *farm) handingOver(hook func(context.Context, *task) error) func(*agent.Config) {
	return withRunner(agent.Runner[*job]{
		Run: func(ctx context.Context, t *task) error {
			err := f.runJob(ctx, t)
			if ctx.Err() != nil {
				f.record(strings.Split(context.Cause(ctx).Error(), ":")[0])
			}
			return err
		},
		BeforeStop: func(ctx context.Context, t *task) error {
			f.record("hand over")
			return hook(ctx, t)
		},
	})
}

func TestBeforeStopPrecedesEachStop(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", f.handingOver(func(ctx context.Context, t *task) error {
			err := t.UpdateStatus(ctx, func(j *job) { j.Status.Port++ })
			time.Sleep(200 * time.Millisecond)
			f.record(fmt.Sprint("done: ", errors.Join(err, ctx.Err())))
			return nil
		}))
		f.submit("short", jobSpec{Seconds: 1})
		pass(time.Second)
		f.expect("+short@a", "-short@a")

		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always, OnLost: agent.Stay}))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Fails = true }))
		f.expect("+j@a", "hand over", "done: <nil>", "-j@a", "SpecChanged", "+j@a")
		require.Equal(t, 1, f.job("j").Status.Port)

		require.NoError(t, h.stop())
		f.boot(h.cfg)
		f.expect("hand over", "done: <nil>", "-j@a", "AgentStopped", "+j@a")

		require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
		pass(time.Second)
		f.expect("hand over", "done: <nil>", "-j@a", "Deleted")
	})
}

func TestBeforeStopCannotPreventTheStop(t *testing.T) {
	testenv.Long(t)
	for want, hook := range map[string]func(context.Context, *task) error{
		"no successor":               func(context.Context, *task) error { return errors.New("no successor") },
		"Runner.BeforeStop panicked": func(context.Context, *task) error { panic("oops") },
		"it has not finished within 3s,": func(context.Context, *task) error {
			time.Sleep(4 * time.Second)
			return nil
		},
	} {
		inFarm(t, func(t *testing.T, f *farm) {
			f.host("a", f.handingOver(hook))
			f.submit("j", withPolicy(agent.Policy{GraceSeconds: 6}))
			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
			pass(2500 * time.Millisecond)
			f.expect("+j@a", "hand over", "-j@a", "Canceled")
			pass(2 * time.Second)
			f.requireState("j", agent.Canceled, "a")
			require.Contains(t, strings.Join(f.events(), "\n"), want)
		})
	}
}

func TestBeforeStopAndExclusiveUnits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", f.handingOver(func(context.Context, *task) error { return nil }))
		f.submit("j", withPolicy(agent.Policy{OnLost: agent.Exclusive, Restart: agent.Always}))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Fails = true }))
		f.expect("+j@a", "hand over", "-j@a", "SpecChanged", "+j@a")
		f.setCut(true, "a")
		pass(time.Minute)
		f.expect("-j@a", "SessionExpired")
	})
}
