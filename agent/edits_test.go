package agent_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestAnEditDuringTheBindingIsNoFailure(t *testing.T) {
	var bindings atomic.Int32
	slow := admission.Plugin{Name: "Slow", Validate: func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && j.Status.Phase == agent.Bound && bindings.Add(1) == 1 {
			time.Sleep(5 * time.Second)
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Seconds: 1})
		pass(time.Second)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 2 }))
		pass(time.Minute)
		f.requireState("j", agent.Succeeded, "a")
		require.EqualValues(t, 2, bindings.Load())
		require.NotContains(t, strings.Join(f.events(), "\n"), "binding to")
	}, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, slow) })
}

func TestAnEditOfAnEndedUnitWarns(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Seconds: 1, Fails: true})
		pass(time.Minute)
		fixed := jobs.Copy(f.job("j"))
		fixed.Spec.Fails = false
		response, err := f.cp.Client().Do(t.Context(), f.jobs().UpdateRequest(fixed))
		require.NoError(t, err)
		require.Len(t, response.Warnings, 1)
		require.Contains(t, response.Warnings[0], "has ended as Failed, and does not run again")
	})
}
