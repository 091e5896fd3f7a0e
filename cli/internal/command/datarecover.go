package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

func (p *Program) dataRecover() *cobra.Command {
	kinds := p.agentKinds()
	cmd := &cobra.Command{
		Use:   "recover [KIND/]AGENT",
		Short: "Give directories from a backup to the owners that have lost them",
		Long: `Take the directories that a backup tool has restored into data/restored, below the data directory of an agent.
An owner gets its copy if the original's machine was deleted or replaced, or if the original has vanished. Its unit restarts on that agent.
The other copies are listed as Unowned, for "data adopt" or "data remove". Run this only after the backup tool has succeeded.`,
		Example: p.example("$0 data recover rack-2"),
		Args:    arguments(1, 1),
	}
	cmd = p.completeObjects(withTimeout(withConfirmation(cmd), 0), kinds)
	return p.remoteCommand(cmd, func(ctx context.Context, r *remote, args []string) error {
		k, name, err := findObject(kinds, args[0])
		if err != nil {
			return err
		}
		pools := p.allAgents()
		pool := r.dataPool(pools[slices.IndexFunc(pools, func(a controlplane.Agents) bool { return a.Kind == k })])

		plan, err := pool.PlanRecovery(ctx, name, func(problem string) { r.note("Warning: ignored: %s", problem) })
		if err != nil {
			return err
		}
		if len(plan) == 0 {
			return fmt.Errorf("%s has no directory to recover", name)
		}
		if err := r.confirm(ctx, describeRecovery(plan)); err != nil {
			return err
		}

		for i := range plan {
			if err := r.recoverData(ctx, pool, &plan[i]); err != nil {
				return err
			}
		}
		if !slices.ContainsFunc(plan, func(restored datacopy.Restored) bool { return restored.Skipped == "" }) {
			const text = `nothing was recovered: adopt the copies that you want; ` +
				`or, if their machine is lost, run "delete %s NAME", restore the backup again, and repeat this command; ` +
				`a deleted agent needs a token to join again`
			return fmt.Errorf(text, k.Singular)
		}
		return nil
	})
}

func describeRecovery(plan []datacopy.Restored) string {
	var given, skipped []string
	for _, restored := range plan {
		if owner := printable(restored.Describe()); restored.Skipped == "" {
			given = append(given, owner)
		} else {
			skipped = append(skipped, fmt.Sprintf("%s (%s)", owner, printable(restored.Skipped)))
		}
	}

	text := "No unit changes."
	if len(given) > 0 {
		text = fmt.Sprintf("These restart on %s, without what they wrote after the backup: %s.", plan[0].Agent, abbreviate(given))
	}
	if len(skipped) > 0 {
		text += fmt.Sprintf(" The copies of these stay unowned: %s.", abbreviate(skipped))
	}
	return text
}

// recoverData also takes a copy that is skipped. If that stayed, no command would list it, and the next restore would mix with its files.
func (r *remote) recoverData(ctx context.Context, pool datacopy.Pool, restored *datacopy.Restored) error {
	id, err := pool.Recover(ctx, restored)
	owner := printable(restored.Describe())
	switch {
	case err != nil && id != "":
		const text = `%s: %w; if "data list" shows its copy %s as Unowned, run "data adopt" for it; repeat this command for the rest`
		return fmt.Errorf(text, owner, err, id)
	case err != nil:
		return fmt.Errorf("%s: %w; repeat this command for the rest", owner, err)
	case restored.Skipped != "":
		const text = `skipped a copy of %s: %s; to use it anyway, run "data adopt %s"`
		return r.done(text, owner, printable(restored.Skipped), id)
	}
	return r.done("recovered %s on %s; its new ID is %s", owner, restored.Agent, id)
}
