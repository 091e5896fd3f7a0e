package admission_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/admission"
)

func TestPostpone(t *testing.T) {
	var ran, traced string
	plugin := func(name string, skip func(*admission.Request) bool) admission.Plugin {
		return admission.Plugin{Name: name, Mutate: func(_ context.Context, r *admission.Request) error {
			if !skip(r) {
				ran += name
			}
			return nil
		}}
	}
	late := plugin("a", (*admission.Request).Postpone)
	chain := admission.Chain{
		late,
		plugin("b", func(r *admission.Request) bool { return new(*r).Postpone() }), // as under a wrapper that copies the request
		plugin("c", func(r *admission.Request) bool { r.Again(); return false }),
	}
	r := &admission.Request{Trace: func(name string, _ bool, _ error) { traced += name }}
	require.NoError(t, chain.Mutate(t.Context(), r))
	require.Equal(t, "ccab", ran)
	require.Equal(t, ran, traced)
	require.NoError(t, late.Mutate(t.Context(), r))
	require.Equal(t, "ccaba", ran, "outside of a chain, nothing is postponed")
}

// An application may wrap a plugin that postpones, such as the check of RBAC escalation, and skip it in the second round.
func TestPostponedPluginThatSkipsTheSecondRoundRuns(t *testing.T) {
	var ran []string
	plugin := func(name string, skip func(*admission.Request) bool) admission.Plugin {
		return admission.Plugin{Name: name, Mutate: func(_ context.Context, r *admission.Request) error {
			r.Again()
			if !skip(r) && !r.Postpone() {
				ran = append(ran, name)
			}
			return nil
		}}
	}
	chain := admission.Chain{
		plugin("both rounds", func(*admission.Request) bool { return false }),
		plugin("first round", func(r *admission.Request) bool { return r.Second }),
	}
	require.NoError(t, chain.Mutate(t.Context(), &admission.Request{}))
	require.Equal(t, []string{"both rounds", "first round"}, ran)
}
