package command

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

func (p *Program) dataAdopt() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "adopt ID... | KIND/NAME",
		Short: "Give directories that no unit uses to new owners",
		Long: `Give each directory to the unit or member that now has the name of its earlier owner.
For a perAgent set, that is its unit on the directory's machine. A member of an ordered set need not exist yet.
The unit restarts on that machine, and gives up the data that it had. All directories change their owners together.
If you have copied data/ID by hand into the data directory of another agent, name that with --agent.
The unit then gets a duplicate of your copy, which stays as it is.
KIND/NAME is an ordered or perAgent set. Each of its units that has no data then gets what an earlier set with that name has left.`,
		Example: p.example("$0 data adopt 3f2a9c1b7d4e5f60718293a4-172"),
		Args:    arguments(1, datacopy.MaxAdoptions),
	}
	to := cmd.Flags().String("to", "", "the `name` of another unit or member in the same namespace")
	agentName := cmd.Flags().String("agent", "", "the `name` of a machine to which you have copied the directory")
	return p.quick(withNamespace(withConfirmation(cmd)), func(ctx context.Context, r *remote, ids []string) error {
		var pools []datacopy.Pool
		for _, pool := range p.allAgents() {
			pools = append(pools, r.dataPool(pool))
		}
		if strings.Contains(ids[0], "/") && len(p.setKinds()) > 0 {
			if len(ids) > 1 || *to != "" || *agentName != "" {
				return usagef("name only the set, without IDs, --to or --agent")
			}
			return r.adoptForSet(ctx, pools, ids[0])
		}

		if cmd.Flags().Changed("namespace") {
			return usagef("--namespace is for a set: a directory stays in the namespace of its earlier owner")
		}
		if *to != "" && len(ids) > 1 {
			return usagef("--to takes one ID, since a unit has one directory")
		}
		if *agentName != "" && r.timer != nil && !cmd.Flags().Changed("timeout") {
			r.timer.Stop() // a copy can be large
		}
		show := r.dataProgress("copying", nil)
		adoption := datacopy.Adoption{Pools: pools, IDs: ids, To: *to, Agent: *agentName}
		adoption.Progress = func(p datacopy.Progress) { show(controlplane.DataProgress{Bytes: p.Bytes, Note: p.Note}) }
		adoption.Confirm = func(gifts []datacopy.Gift) error { return r.confirmGifts(ctx, gifts) }
		return r.runAdoption(ctx, adoption)
	})
}

func (r *remote) adoptForSet(ctx context.Context, pools []datacopy.Pool, arg string) error {
	k, name, err := findObject(r.setKinds(), arg)
	if err != nil {
		return err
	}
	earlier, err := r.readSetData(ctx, k, name)
	if err != nil {
		return err
	}
	return earlier.adopt(ctx, pools)
}

func (r *remote) runAdoption(ctx context.Context, adoption datacopy.Adoption) error {
	gifts, err := adoption.Run(ctx)
	for _, gift := range gifts {
		if err := r.done("gave %s; its new ID is %s", gift, gift.NewID); err != nil {
			return err
		}
	}
	return err
}

func (r *remote) confirmGifts(ctx context.Context, gifts []datacopy.Gift) error {
	var summary []string
	for _, gift := range gifts {
		summary = append(summary, printable(gift.String()))
	}
	return r.confirm(ctx, "This gives "+strings.Join(summary, ", ")+". Each unit restarts there, and gives up the data that it has now.")
}

// noteHandCopies names the directories that agents have reported, although they are recorded on other machines.
func (r *remote) noteHandCopies(dirs []dataDirectory) {
	var copies []string
	for _, d := range dirs {
		if other := agentapi.DataRecordOf(d.lease).Find(d.generation).SeenOn; other != "" && d.State != agentapi.DataRemoving {
			copies = append(copies, d.ID+" on "+other)
		}
	}
	if len(copies) > 0 {
		r.note(`Agents have reported copies that are not listed, which "data adopt ID --agent AGENT" can use: %s`, abbreviate(copies))
	}
}

func (r *remote) dataPool(pool controlplane.Agents) datacopy.Pool {
	return datacopy.Pool{Client: r.client, Agents: pool.Kind, Runs: pool.Runs}
}
