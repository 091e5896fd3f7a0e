package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// declaredKinds returns the declarations of all Agents.Runs.
func (p *Program) declaredKinds() (all []agent.Units[kind.Instance]) {
	for _, a := range p.allAgents() {
		for _, units := range a.Runs {
			if units != nil && units.Untyped().Kind.Kind() != nil {
				all = append(all, units.Untyped())
			}
		}
	}
	return all
}

// dataCommands returns none for an application that declares no units.
func (p *Program) dataCommands() []*cobra.Command {
	if len(p.declaredKinds()) == 0 {
		return nil
	}
	const short = "List, move, export, import, recover, adopt, give up and remove the lasting data of units"
	commands := []*cobra.Command{
		p.dataList(), p.dataMove(), p.dataExport(), p.dataImport(), p.dataRecover(), p.dataAdopt(), p.dataGiveUp(), p.dataRemove(),
		p.dataContinue(),
	}
	return []*cobra.Command{group("data", short, commands...)}
}

func (p *Program) dataList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the directories of lasting data on all machines", Example: p.example("$0 data list")}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		dirs, err := r.dataDirectories(ctx)
		if err != nil {
			return err
		}
		r.noteHandCopies(dirs)
		r.addSizes(ctx, dirs)
		return printResult(cmd, adminapi.List[dataDirectory]{Items: dirs}, func(w io.Writer) {
			fmt.Fprintln(w, "ID\tAGENT\tOWNER\tSTATE\tSIZE")
			for _, d := range dirs {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", d.ID, d.Agent, d.describeOwner(), d.describeState(), d.describeSize())
			}
		})
	})
}

func (p *Program) dataGiveUp() *cobra.Command {
	kinds := slices.Concat(p.unitKinds(""), p.setKinds())
	cmd := &cobra.Command{
		Use:   "give-up [KIND/]NAME",
		Short: "Let a unit start on any agent with an empty directory",
		Long: `Stop a unit, and let it start on any agent with an empty directory.
The old one stays on its machine, and is not used again unless you adopt it.
Unlike the unit's own time to give up, this does not check the other members of its set.
This also starts a unit that waits beside unowned data with its name.
For an ordered or perAgent set, it gives up all unowned data with the set's name, and none that the set has.`,
		Example: p.example("$0 data give-up " + singular(kinds[0]) + "/db-1"),
		Args:    arguments(1, 1),
	}
	cmd = withNamespace(withConfirmation(cmd))
	return p.quick(p.completeObjects(cmd, kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := findObject(kinds, args[0])
		if err != nil {
			return err
		}
		if slices.Contains(p.setKinds(), k) {
			earlier, err := r.readSetData(ctx, k, name)
			if err != nil {
				return err
			}
			return earlier.giveUp(ctx)
		}
		statusOf, err := agentapi.LocateStatus[agent.UnitStatus](k.GoType())
		if err != nil {
			return err
		}
		unit, err := client.For(r.client, kind.Untyped(k)).Get(ctx, r.namespaceOf(k), name)
		if err != nil {
			return err
		}
		data := statusOf(unit).Data()
		var what string
		switch {
		case data != nil && data.Created:
			what = "its data on " + data.Agent
		case data != nil && data.Generation == 0 && data.Unavailable != "":
			what = "the earlier data with its name"
		default:
			return fmt.Errorf("%s has no lasting data", describe(k, unit))
		}
		consequence := fmt.Sprintf("%s will start empty, without %s.", describe(k, unit), what)
		if err := r.confirm(ctx, consequence); err != nil {
			return err
		}
		if err := agent.GiveUpData(ctx, r.client, kind.Untyped(k), unit); err != nil {
			return err
		}
		return r.done("asked %s to give up %s", describe(k, unit), what)
	})
}

func (p *Program) dataRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove ID...",
		Short: "Remove directories that no unit owns",
		Long: `Order machines to remove directories that no unit owns. One that is offline does that when it returns.
If a machine's object was deleted, or another machine has its name, the directory is only taken off the list.`,
		Example: p.example("$0 data remove 3f2a9c1b7d4e5f60718293a4-172"),
		Args:    arguments(1, agentapi.MaxReportedData),
	}
	return p.quick(withConfirmation(cmd), func(ctx context.Context, r *remote, ids []string) error {
		dirs, err := r.dataDirectories(ctx)
		if err != nil {
			return err
		}
		ids = slices.Compact(slices.Sorted(slices.Values(ids)))
		gone, consequences := map[string]bool{}, []string{}
		for _, id := range ids {
			d, err := unusedData(dirs, id)
			if err == nil {
				gone[id], err = r.machineIsGone(ctx, d)
			}
			if err != nil {
				return err
			}
			consequence := fmt.Sprintf("This permanently removes the data of %s from %s.", d.describeOwner(), d.Agent)
			if gone[id] {
				consequence = fmt.Sprintf("This takes the data of %s off the list, and no unit gets it again.", d.describeOwner())
			}
			consequences = append(consequences, consequence)
		}
		if err := r.confirm(ctx, strings.Join(consequences, "\n")); err != nil {
			return err
		}

		for _, id := range ids {
			r.renewTimeout()
			if err := retryIfStale(func() error { return r.orderRemoval(ctx, id, gone[id]) }); err != nil {
				return err
			}
		}
		return nil
	})
}

// renewTimeout is for a command whose timeout applies to each directory.
func (r *remote) renewTimeout() {
	if r.timer != nil && r.timer.Stop() {
		r.timer.Reset(r.timeout)
	}
}

// orderRemoval reads the directory again, since its owner or its machine may have returned after the user was asked. keepFiles means that
// the user was told that the directory is only taken off the list.
func (r *remote) orderRemoval(ctx context.Context, id string, keepFiles bool) error {
	dirs, err := r.dataDirectories(ctx)
	if err != nil {
		return err
	}
	d, err := unusedData(dirs, id)
	if err != nil {
		return err
	}
	gone, err := r.machineIsGone(ctx, d)
	if err != nil {
		return err
	}
	if keepFiles && !gone {
		return fmt.Errorf("%s has joined again, so this would permanently remove the files of %s: repeat the command to do that", d.Agent, id)
	}
	record := agentapi.DataRecordOf(d.lease)
	if record.Current() == record.Find(d.generation) {
		record.GiveUp()
	}
	record.Find(d.generation).Remove = true
	if _, err := client.For(r.client, kind.Lease).Update(ctx, record.InLease(d.lease)); err != nil {
		return err
	}
	if gone {
		return r.done("took %s off the list; its files stay on the machine that was %s", d.ID, d.Agent)
	}
	return r.done("ordered %s to remove %s", d.Agent, d.ID)
}

// retryIfStale repeats a function that reads and writes records of data, until the control plane has written none of them in between.
// The function's requests fail when the command's time is up.
func retryIfStale(change func() error) error {
	for {
		if err := change(); !apierrors.IsConflict(err) && !apierrors.IsAlreadyExists(err) {
			return err
		}
	}
}

// machineIsGone reports whether the control plane drops an order to remove a directory, because no agent would receive it.
func (r *remote) machineIsGone(ctx context.Context, d dataDirectory) (bool, error) {
	for _, pool := range r.allAgents() {
		if d.isIn(pool) {
			return r.dataPool(pool).MachineIsGone(ctx, d.Agent, d.machine)
		}
	}
	return false, nil
}

// unusedData returns the directory with an ID, unless a unit has it.
func unusedData(dirs []dataDirectory, id string) (dataDirectory, error) {
	at := slices.IndexFunc(dirs, func(d dataDirectory) bool { return d.ID == id })
	switch {
	case at < 0:
		return dataDirectory{}, fmt.Errorf(`no directory has the ID %q: see "data list"`, id)
	case dirs[at].State != agentapi.DataOwned && dirs[at].State != agentapi.DataMissing:
		return dirs[at], nil
	}
	return dataDirectory{}, fmt.Errorf("%s belongs to %s: %s", id, dirs[at].describeOwner(), dirs[at].removalAdvice())
}

// removalAdvice explains how to take a directory from its unit.
func (d dataDirectory) removalAdvice() string {
	remedy := "delete that, which removes the data"
	switch {
	case agentapi.DataRecordOf(d.lease).Set().UID == "":
	case d.standalone:
		remedy = "delete that"
	case d.perAgent:
		remedy = "delete its set"
	case d.Owner.Member:
		remedy = "scale down or delete its set"
	}
	return remedy + `, or run "data give-up" first, after which the unit starts empty`
}
