package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/unit/dataarchive"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

func (p *Program) dataExport() *cobra.Command {
	kinds := p.unitKinds("")
	cmd := &cobra.Command{
		Use:   "export ([KIND/]NAME | ID) FILE",
		Short: "Save a directory as a tar file",
		Long: `Write the lasting data of a unit, or any directory of "data list", to a tar file. The FILE - is standard output.
The unit must not be running, and does not start or wake until the export has ended.`,
		Example: p.example("$0 data export " + singular(kinds[0]) + "/db-1 db-1.tar --stop"),
		Args:    arguments(2, 2),
	}
	stop := cmd.Flags().Bool("stop", false, "stop a running unit meanwhile, once its set can spare it")
	cmd = p.completeObjects(withTimeout(withNamespace(cmd), 0), kinds)
	return p.remoteCommand(cmd, func(ctx context.Context, r *remote, args []string) error {
		pool, unit, id, err := r.findData(ctx, kinds, args[0])
		if err != nil {
			return err
		}
		export := controlplane.DataExport{
			Kind: unit.Kind, Namespace: unit.Namespace, Name: unit.Name, ID: id, Stop: *stop, Progress: r.dataProgress("exporting", nil),
		}
		return r.writeArchive(ctx, args[0], args[1], func(w io.Writer) error { return pool.ExportData(ctx, r.client, w, export) })
	})
}

// findData resolves an argument that is either the name of a unit or the ID of a directory.
func (r *remote) findData(ctx context.Context, kinds []*kind.Kind, arg string,
) (pool controlplane.Agents, unit datacopy.Unit, id string, err error) {
	if datacopy.IsID(arg) {
		dir, _, err := datacopy.Find(ctx, r.client, arg)
		if err == nil {
			pool, err = r.poolRunning(dir.Owner.Resource)
		}
		return pool, unit, arg, err
	}
	k, name, err := r.findUnit(kinds, arg)
	if err != nil {
		return pool, unit, "", err
	}
	pool, err = r.poolRunning(k.String())
	return pool, datacopy.Unit{Kind: k, Namespace: r.namespaceOf(k), Name: name}, "", err
}

// writeArchive replaces a file only with a whole archive.
func (r *remote) writeArchive(ctx context.Context, source, path string, export func(io.Writer) error) error {
	if path == "-" {
		if isTerminalFile(r.cmd.OutOrStdout()) {
			return usagef("standard output is a terminal: redirect it, or name a file")
		}
		return export(r.cmd.OutOrStdout())
	}
	switch info, err := os.Stat(path); {
	case err != nil:
	case !info.Mode().IsRegular():
		return usagef("%s is not a regular file: name one, or redirect the output of the FILE -", path)
	case info.Size() > 0 && !isExport(path):
		if err := r.confirm(ctx, path+" is not an earlier export, and will be replaced."); err != nil {
			return err
		}
	}
	if err := files.UpdatePathFrom(path, export); err != nil {
		return err
	}
	return r.done("exported %s to %s", source, path)
}

func isExport(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	return dataarchive.IsExport(file)
}

func (p *Program) dataImport() *cobra.Command {
	kinds := p.unitKinds("")
	cmd := &cobra.Command{
		Use:   "import [KIND/]NAME FILE --agent AGENT",
		Short: "Put a tar file on a machine as unowned data",
		Long: `Extract an export or an ordinary tar file, which may be compressed with gzip, into a new directory on a machine.
The FILE - is standard input. The directory is listed as Unowned under the name of a unit, which need not exist yet.
No unit changes until you run "data adopt" with the ID that this prints.`,
		Example: p.example("$0 data import " + singular(kinds[0]) + "/db-1 db-1.tar --agent rack-1"),
		Args:    arguments(2, 2),
	}
	agentName := cmd.Flags().String("agent", "", "the `name` of the machine that gets the data")
	cmd = p.completeObjects(withTimeout(withNamespace(cmd), 0), kinds)
	return p.remoteCommand(cmd, func(ctx context.Context, r *remote, args []string) error {
		if *agentName == "" {
			return usagef("--agent is required: name the machine that gets the data")
		}
		k, name, err := p.findUnit(kinds, args[0])
		if err != nil {
			return err
		}
		pool, err := p.poolRunning(k.String())
		if err != nil {
			return err
		}
		archive := cmd.InOrStdin()
		if args[1] != "-" {
			file, err := os.Open(args[1])
			if err != nil {
				return err
			}
			defer file.Close()
			archive = file
		}
		if isTerminalFile(archive) {
			return usagef("standard input is a terminal: redirect it, or name a file")
		}
		id, err := pool.ImportData(ctx, r.client, archive, controlplane.DataImport{
			Agent: *agentName, Kind: k, Namespace: r.namespaceOf(k), Name: name, Progress: r.dataProgress("importing", archive),
		})
		if err != nil {
			return err
		}
		r.note(`imported the data on %s; run "data adopt %s" to give it to %s/%s`, *agentName, id, singular(k), name)
		return r.done("%s", id)
	})
}

// poolRunning returns the agents that have the units of a resource in their Runs.
func (p *Program) poolRunning(resource string) (controlplane.Agents, error) {
	for _, pool := range p.allAgents() {
		if slices.ContainsFunc(pool.Runs, func(u agent.AnyUnits) bool { return u.Untyped().Kind.Kind().String() == resource }) {
			return pool, nil
		}
	}
	return controlplane.Agents{}, fmt.Errorf("this binary declares no %s with lasting data", resource)
}

// dataProgress returns a function that prints notes, and periodically how much was transferred. source may be nil.
func (r *remote) dataProgress(activity string, source io.Reader) func(controlplane.DataProgress) {
	count := progress(r.cmd, activity, source)
	return func(p controlplane.DataProgress) {
		if p.Note != "" {
			r.note("%s", p.Note)
		} else {
			count(p.Bytes)
		}
	}
}

func isTerminalFile(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}
