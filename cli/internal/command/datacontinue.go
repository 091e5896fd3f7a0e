package command

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func (p *Program) dataContinue() *cobra.Command {
	kinds := p.unitKinds("")
	cmd := &cobra.Command{
		Use:   "continue [KIND/]NAME",
		Short: "Let a restored unit run on data that a later spec has written",
		Long: `After a restore, a unit waits if a later spec than that in the backup has written its data.
This lets the unit's present spec run on that data, and stops a run of the later one.
For all units of a set, use "rollout continue".`,
		Example: p.example("$0 data continue " + singular(kinds[0]) + "/db-1"),
		Args:    arguments(1, 1),
	}
	return p.quick(p.completeObjects(withNamespace(cmd), kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := findObject(kinds, args[0])
		if err != nil {
			return err
		}
		statusOf, err := agentapi.LocateStatus[agent.UnitStatus](k.GoType())
		if err != nil {
			return err
		}
		unit, err := client.For(r.client, kind.Untyped(k)).Get(ctx, r.namespaceOf(k), name)
		if err != nil {
			return err
		}
		if statusOf(unit).Data() == nil {
			return fmt.Errorf("%s has no lasting data", describe(k, unit))
		}
		if err := r.continueOnLaterData(ctx, k, unit); err != nil {
			return err
		}
		return r.done("%s may run on its data with its present spec", describe(k, unit))
	})
}

// continueOnLaterData sets agentapi.ContinuedAnnotation on a unit or a set.
func (r *remote) continueOnLaterData(ctx context.Context, k *kind.Kind, obj kind.Instance) error {
	annotations := map[string]string{agentapi.ContinuedAnnotation: time.Now().UTC().Format(time.RFC3339Nano)}
	patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"uid": obj.GetUID(), "annotations": annotations}}) // cannot fail
	_, err := client.For(r.client, kind.Untyped(k)).Patch(ctx, obj.GetNamespace(), obj.GetName(), types.MergePatchType, patch)
	return err
}
