package e2e_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestOwnKindsHaveTagsAndReportWaitingUnits(t *testing.T) {
	type spec struct {
		Script string `json:"script" minLength:"1"`
	}
	type step = kind.Object[spec, agent.UnitStatus]
	type flow = kind.Object[spec, struct{}]
	steps := kind.Must(kind.Define[spec, agent.UnitStatus]("example.com/v1", "Step"))
	sets := kind.Must(agent.DefineSet[spec](steps.Kind(), "StepSet"))
	flows := kind.Must(kind.Define[spec, struct{}]("example.com/v1", "Flow"))
	hosts := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Host")).ClusterScoped()
	createStep := func(ctx context.Context, c client.Client, f *flow) (controller.Result, error) {
		_, err := client.For(c, steps).CreateOrUpdate(ctx, f.Namespace, "first", func(s *step) error {
			s.Spec = f.Spec
			return controller.Own(f, s, flows.Kind())
		})
		return controller.Result{}, err
	}
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{
			Kinds:       []*kind.Kind{steps.Kind(), sets.Kind(), flows.Kind(), hosts.Kind()},
			Agents:      []controlplane.Agents{{Kind: hosts.Kind(), Runs: []agent.AnyUnits{agent.Units[*step]{Kind: steps, Sets: sets.Kind()}}}},
			Controllers: []func(*controller.Manager) error{controller.Define(flows, createStep).Register},
			Manifest: `{apiVersion: example.com/v1, kind: Flow, metadata: {name: big}, spec: {script: make}}
---
{apiVersion: example.com/v1, kind: StepSet, metadata: {name: web}, spec: {template: {spec: {script: serve}}}}`,
		})
		require.NoError(t, fleet.ControlPlane().Health())
		_, err := client.Apply(t.Context(), fleet.Client(), fleet.ControlPlane().Kinds(),
			[]byte(`{apiVersion: example.com/v1, kind: StepSet, metadata: {name: empty}, spec: {template: {spec: {}}}}`))
		require.ErrorContains(t, err, "spec.template.spec.script")

		fleet.Advance(time.Minute)
		big, err := client.For(fleet.Client(), flows).Get(t.Context(), "default", "big")
		require.NoError(t, err)
		why, err := fleet.ControlPlane().ExplainObject(t.Context(), big)
		require.NoError(t, err)
		require.Regexp(t, `default/first .*: it is waiting to be placed: .*hosts`, why.String())
	})
}
