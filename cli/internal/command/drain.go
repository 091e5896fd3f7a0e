package command

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

func (p *Program) drainCommand() *cobra.Command {
	kinds := p.agentKinds()
	cmd := &cobra.Command{
		Use:   "drain [KIND/]NAME",
		Short: "Move all work off an agent, and keep new work off it",
		Long: `Move all work off an agent, and wait until none is left. It gets no new work until "uncordon", also after a restart.
Work that is busy, or that a disruption budget protects, moves when that allows it.`,
		Example: p.example("$0 drain rack-1 --timeout 10m"),
		Args:    arguments(1, 1),
	}
	force := cmd.Flags().Bool("force", false, "also stop work that is busy or protected")
	return p.remoteCommand(p.completeObjects(withTimeout(cmd, 0), kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := r.markAgent(ctx, args[0], `"true"`)
		if err != nil {
			return err
		}
		pool := (*p.Config.Agents)[slices.IndexFunc(*p.Config.Agents, func(a controlplane.Agents) bool { return a.Kind == k })]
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
			return err
		}
		return r.done("%s/%s is drained", singular(k), name)
	})
}

func (p *Program) uncordonCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "uncordon [KIND/]NAME",
		Short:   "Let a drained agent take work again",
		Example: p.example("$0 uncordon rack-1"),
		Args:    arguments(1, 1),
	}
	return p.quick(p.completeObjects(cmd, p.agentKinds()), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := r.markAgent(ctx, args[0], "null")
		if err != nil {
			return err
		}
		return r.done("%s/%s is uncordoned", singular(k), name)
	})
}

// markAgent sets an agent's EvacuateLabel to a JSON value.
func (r *remote) markAgent(ctx context.Context, arg, value string) (*kind.Kind, string, error) {
	k, name, err := findObject(r.agentKinds(), arg)
	if err == nil {
		patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%s}}}`, agentapi.EvacuateLabel, value)
		_, err = client.For(r.client, kind.Untyped(k)).Patch(ctx, "", name, types.MergePatchType, patch)
	}
	return k, name, err
}

func (r *remote) boundTo(ctx context.Context, k *kind.Kind, field, agentName string) ([]kind.Instance, error) {
	page, err := client.For(r.client, kind.Untyped(k)).List(ctx, client.Fields(fields.OneTermEqualSelector(field, agentName)))
	return page.Items, err
}

func describe(k *kind.Kind, unit kind.Instance) string {
	return singular(k) + " " + strings.TrimPrefix(unit.GetNamespace()+"/"+unit.GetName(), "/")
}

// remainingUnits returns the units of Agents.Runs that hold resources of an agent. With force, it also asks them to stop.
func (r *remote) remainingUnits(ctx context.Context, pool controlplane.Agents, agentName string, force bool) (left []string, _ error) {
	for _, declared := range pool.Runs {
		k := declared.Untyped().Kind.Kind()
		statusOf, err := agentapi.LocateStatus[agent.UnitStatus](k.GoType())
		if err != nil {
			return nil, err
		}
		units, err := r.boundTo(ctx, k, agentapi.UnitField, agentName)
		if err != nil {
			return nil, err
		}
		for _, unit := range units {
			status := statusOf(unit)
			if status.Ended() {
				continue
			}
			if force || status.Phase == agent.Stopping {
				left = append(left, describe(k, unit)+" (stopping)")
			} else {
				left = append(left, describe(k, unit)+whyItStays(declared.Untyped(), unit))
			}
			if force && (status.Phase == agent.Bound || status.Phase == agent.Running) {
				status.Phase = agent.Stopping
				if _, err := client.For(r.client, kind.Untyped(k)).UpdateStatus(ctx, unit); ignoreStale(err) != nil {
					return nil, err
				}
			}
		}
	}
	return left, nil
}

// whyItStays returns a remark on what keeps a unit on an agent that is being drained, or "".
func whyItStays(declared agent.Units[kind.Instance], unit kind.Instance) string {
	defer func() { _ = recover() }() // the scheduler reports a panic of Needs
	switch {
	case declared.Needs != nil && declared.Needs(unit).Busy:
		return " (busy)"
	case declared.Sets != nil && unit.GetLabels()[agent.SetLabel] != "":
		return fmt.Sprintf(" (until the minAvailable of %s/%s lets it go)", singular(declared.Sets), unit.GetLabels()[agent.SetLabel])
	}
	return ""
}

// unbindUnits clears Agents.Field of an agent's units that have not ended, as the control plane does for a lost agent, and returns them.
func (r *remote) unbindUnits(ctx context.Context, pool controlplane.Agents, agentName string) (left []string, _ error) {
	units, err := r.boundTo(ctx, pool.Units, pool.Field, agentName)
	if err != nil {
		return nil, err
	}
	for _, unit := range units {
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
			_, err = client.For(r.client, kind.Untyped(pool.Units)).Patch(ctx, unit.GetNamespace(), unit.GetName(), types.MergePatchType, patch)
		}
		if ignoreStale(err) != nil {
			return nil, err
		}
	}
	return left, nil
}

func (r *remote) hasEnded(k *kind.Kind, unit kind.Instance) bool {
	first := r.Config.Scheduler.Workload
	return slices.ContainsFunc(append([]scheduler.Workload{first}, first.More...), func(w scheduler.Workload) bool {
		return w.Units != nil && w.Units.Is(k) && w.Units.Version == k.Version && w.Pod != nil && controller.PodEnded(w.Pod(unit))
	})
}

// ignoreStale drops the error of a write to an object that has changed. The next round reads it again.
func ignoreStale(err error) error {
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}
