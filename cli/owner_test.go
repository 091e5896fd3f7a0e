package cli_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

type (
	barn       = kind.Object[taskSpec, barnStatus]
	barnStatus struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
)

var (
	barns = kind.Must(kind.Define[taskSpec, barnStatus]("farm.example.com/v1", "Barn"))
	herds = kind.Must(agent.DefineSet[taskSpec](tasks.Kind(), "Herd"))
)

// keepHerd gives a barn a set without units.
func keepHerd(ctx context.Context, c client.Client, b *barn) (controller.Result, error) {
	if b.Spec.CPUs == 0 {
		return controller.Result{}, controller.Terminal(errors.New("it has no CPUs"))
	}
	_, err := client.For(c, herds).CreateOrUpdate(ctx, b.Namespace, b.Name, func(herd *agent.Set[taskSpec]) error {
		herd.Spec.Replicas, herd.Spec.Template.Spec = new(int32(0)), b.Spec
		return controller.Own(b, herd, barns.Kind())
	})
	return controller.Result{}, err
}

func TestCommandsFollowAnOwner(t *testing.T) {
	t.Parallel()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	enter := func(stdin, line string) *process {
		owner := controller.Define(barns, keepHerd).Owns(herds).WithReadyCondition()
		cfg := controlplane.Config{Parts: app.Parts{app.Agents(boxes), app.Units(tasks).WithSets(herds), owner}}
		return start(t, cli.App{Name: "farm", Config: &cfg}, stdin, strings.Fields(line+" --kubeconfig "+kubeconfig)...)
	}
	enter("", "server --data-dir= --listen 127.0.0.1:0").await(t, `get boxes\n`)
	const aBarn, wait = "{apiVersion: farm.example.com/v1, kind: Barn, metadata: {name: a}, spec: {cpus: %d}}", "wait barn/a --timeout=-1s"

	enter(fmt.Sprintf(aBarn, 0), "apply -f -").succeeds(t)
	enter("", wait+" --for=condition=Ready").fails(t, 1, "it has stalled: it has no CPUs")
	enter("", wait+" --for=condition=Stalled").succeeds(t)
	for _, cpus := range []int{1, 2} {
		enter(fmt.Sprintf(aBarn, cpus), "apply -f -").succeeds(t)
		enter("", wait+" --for=condition=Ready").succeeds(t)
	}
	enter("", "rollout undo herd/a").fails(t, 1, "herd/a was not rolled back: its owner Barn a has restored the template")

	// An owner that has stalled no longer writes its set.
	enter(fmt.Sprintf(aBarn, 0), "apply -f -").succeeds(t)
	enter("", wait+" --for=condition=Stalled").succeeds(t)
	undo := enter("", "rollout undo herd/a")
	undo.succeeds(t)
	require.Contains(t, undo.stderr.String(), "its owner Barn a may restore the template")
}
