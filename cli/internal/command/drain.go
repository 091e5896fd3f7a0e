package command

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

func (p *Program) drainCommand() *cobra.Command {
	kinds := p.agentKinds()
	cmd := &cobra.Command{
		Use:   "drain [KIND/]NAME",
		Short: "Move all work off an agent, and keep new work off it",
		Long: `Move all work off an agent, and wait until none is left. It gets no new work until "uncordon", also after a restart.
Work that is busy, or that a disruption budget protects, moves when that allows it.
Work that can run only on this agent holds up the drain. Work that no other agent can take is listed first.
With --move-data, units with lasting data first move to other machines with it, three at a time, while the agent is cordoned.
If you interrupt that, the moves that are under way are canceled, and those units start again where they were.
The command fails if lasting data is left on the machine in the end, unless you pass --leave-data.`,
		Example: p.example("$0 drain rack-1 --timeout 10m"),
		Args:    arguments(1, 1),
	}
	force := cmd.Flags().Bool("force", false, "also stop work that is busy, protected or pinned to the agent")
	var yes, moveData, leaveData bool
	var to string
	cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) {
		f.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation of --force")
		if len(p.declaredKinds()) > 0 {
			f.BoolVar(&moveData, "move-data", false, "move units with their lasting data, also those that are not running")
			f.BoolVar(&leaveData, "leave-data", false, "succeed although lasting data stays on the machine, because you keep its disk")
			f.StringVar(&to, "to", "", "the `name` of the machine that gets all data of --move-data; without it, the scheduler chooses")
		}
	})
	return p.remoteCommand(p.completeObjects(withTimeout(cmd, 0), kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := findObject(r.agentKinds(), args[0])
		if err != nil {
			return err
		}
		pool := p.allAgents()[slices.IndexFunc(p.allAgents(), func(a controlplane.Agents) bool { return a.Kind == k })]
		if to != "" && !moveData {
			return usagef("--to needs --move-data: only data moves to a machine that you name")
		}
		if !moveData {
			r.noteMissingSuccessors(ctx, pool, name, *force)
			r.notePinnedData(ctx, pool, name)
		}
		// In a script, --force is confirmation enough.
		if *force && !yes && terminalOf(cmd.InOrStdin()) >= 0 {
			if err := r.confirm(ctx, "This stops all work on "+args[0]+", even if it is busy."); err != nil {
				return err
			}
		}
		if moveData {
			if err := r.moveAllData(ctx, pool, name, to); err != nil {
				return err
			}
			r.noteMissingSuccessors(ctx, pool, name, *force)
			err = r.dataPool(pool).Evacuate(ctx, name)
		} else {
			_, err = r.labelAgent(ctx, k, name, map[string]any{agentapi.EvacuateLabel: "true"})
		}
		if apierrors.IsNotFound(err) && slices.Contains(r.drainedNames(ctx, k), name) {
			err = nil
		}
		if err != nil {
			return err
		}
		err = r.await(ctx, func() (string, error) {
			var left []string
			var err error
			if pool.Units != nil {
				left, err = r.unbindUnits(ctx, pool, name)
			} else {
				left, err = r.remainingUnits(ctx, pool, name, *force)
			}
			return abbreviate(left), err
		})
		if err != nil {
			r.note(`%s/%s keeps draining, and its sleeping units cannot wake there: "uncordon %s" ends that`, singular(k), name, args[0])
			return err
		}
		if err := r.checkRemainingData(ctx, pool, name, moveData, leaveData); err != nil {
			return err
		}
		return r.done("%s/%s is drained", singular(k), name)
	})
}

// drainedNames returns the drained names of a kind of agents, with or without an object. A user who may not list them gets none.
func (r *remote) drainedNames(ctx context.Context, k *kind.Kind) (names []string) {
	drained := client.Labels(labels.SelectorFromSet(labels.Set{agentapi.EvacuateLabel: "true"}))
	page, _ := client.For(r.client, kind.Lease).List(ctx, client.InNamespace(agentapi.LeaseNamespace), drained)
	for _, record := range page.Items {
		if name, ok := agentapi.NameOfDrainLease(record.Name, k.String()); ok {
			names = append(names, name)
		}
	}
	return names
}

func describe(k *kind.Kind, unit kind.Instance) string {
	return singular(k) + " " + strings.TrimPrefix(unit.GetNamespace()+"/"+unit.GetName(), "/")
}

// unbindUnits clears Agents.Field of an agent's units that have not ended, as the control plane does for a lost agent, and returns them.
func (r *remote) unbindUnits(ctx context.Context, pool controlplane.Agents, agentName string) (left []string, _ error) {
	units := client.For(r.client, kind.Untyped(pool.Units))
	page, err := units.List(ctx, client.Fields(fields.OneTermEqualSelector(pool.Field, agentName)))
	if err != nil {
		return nil, err
	}
	for _, unit := range page.Items {
		if r.hasEnded(pool.Units, unit) {
			continue
		}
		left = append(left, describe(pool.Units, unit))
		var change any
		for _, name := range slices.Backward(strings.Split(pool.Field, ".")) {
			change = map[string]any{name: change}
		}
		change.(map[string]any)["metadata"] = map[string]string{"resourceVersion": unit.GetResourceVersion()}
		patch, err := json.Marshal(change)
		if err == nil {
			_, err = units.Patch(ctx, unit.GetNamespace(), unit.GetName(), types.MergePatchType, patch)
		}
		if ignoreStale(err) != nil {
			return nil, err
		}
	}
	return left, nil
}

func (r *remote) hasEnded(k *kind.Kind, unit kind.Instance) bool {
	first := r.Config.Scheduler.Workload
	var phase corev1.PodPhase
	for _, w := range append([]scheduler.Workload{first}, first.More...) {
		places := w.Units != nil && w.Units.Is(k) && w.Units.Version == k.Version
		if places && w.Pod != nil {
			phase = w.Pod(unit).Status.Phase
		}
	}
	return agentapi.EndOf(unit, phase) != ""
}

// ignoreStale drops the error of a write to an object that has changed. The next round reads it again.
func ignoreStale(err error) error {
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}
