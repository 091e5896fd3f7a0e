package cmdline

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/app"
)

// App has the fields that cli.App, clustercli.App and agentcli.App share.
type App struct {
	Name      string
	Parts     app.Parts
	Agent     *agent.Config // may be nil
	RunAgent  func(context.Context, *agent.Agent) error
	EnvPrefix string
	JSONLogs  bool
}

// NewRoot sets the default of Name, and returns the root command.
func (app *App) NewRoot(short string) *cobra.Command {
	app.Name = cmp.Or(app.Name, strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe"))
	root := Group(app.Name, short)
	additionsOf(root).isRoot = true
	return root
}

// Group returns a command that only has subcommands.
func Group(use, short string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, SuggestionsMinimumDistance: 2}
	cmd.Args = wantCommand
	cmd.Run = func(*cobra.Command, []string) {} // without it, cobra succeeds with any arguments
	cmd.AddCommand(subcommands...)
	return cmd
}

func rejectArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return UnknownArgument(cmd, args[0])
	}
	return nil
}

func wantCommand(cmd *cobra.Command, args []string) error {
	if err := rejectArguments(cmd, args); err != nil {
		return err
	}
	return Usagef("want a command\n\n%s", strings.TrimSpace(cmd.UsageString()))
}

// Example formats a command's examples, in which $0 stands for the program.
func (app *App) Example(lines ...string) string {
	return "  " + strings.ReplaceAll(strings.Join(lines, "\n  "), "$0", app.Name)
}
