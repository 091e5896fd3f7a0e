package agentcli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

// App describes an agent's binary. Its fields have the same meaning as in cli.App.
type App struct {
	// Name is the name of the binary, for help and errors. Empty means the name under which it was started.
	Name string

	// Parts fill in Agent, as app.Parts.FillAgent does. Only app.Agents and app.Units matter here, but the binary also links the
	// dependencies of any other parts.
	Parts app.Parts

	// Agent has further settings. Without Parts it needs a Kind and an Object. The object's name defaults as in cli.App. Its values are
	// the defaults of the flags, which are written into it, so an application can bind its own flags to it too. If it has a Logger, there
	// are no flags for logging. Nil means the zero value.
	Agent *agent.Config

	// RunAgent runs the agent after it has joined, for an application that runs other work alongside it. Nil means Agent.Run.
	RunAgent func(ctx context.Context, a *agent.Agent) error

	// EnvPrefix is the prefix of the environment variables that set flags, as in KEELSON_DATA_DIR. Empty means KEELSON.
	EnvPrefix string

	// JSONLogs makes JSON the default of --log-format.
	JSONLogs bool
}

// Commands are the commands of an agent's binary. Root contains the others.
//
// The application may set the PreRunE of Agent. When it runs, the flags, the environment and the config file have been applied, and the
// configuration has its Logger.
type Commands struct {
	Root, Agent *cobra.Command
}

// Run is the complete main function of an agent's binary that needs no further settings. It does not return.
func Run(parts ...app.Part) { Main(New(App{Parts: parts}).Root) }

// New creates the commands, which can be executed once. Parts and Agent.Runners must be set before the call.
func New(app App) Commands {
	shared := cmdline.App(app)
	if shared.Agent == nil {
		shared.Agent = &agent.Config{} // the command reports what is missing
	}
	root := shared.NewRoot("Run an agent of a cluster")
	commands := Commands{Root: root, Agent: shared.AgentCommand()}
	root.AddCommand(commands.Agent)
	cmdline.AcceptCommonForms(root)
	return commands
}

// Finalize adds the commands and flags that yield to the application's own, such as version and --metrics-listen.
//
// Main calls it. An application that calls cobra's Execute itself calls Finalize first, with the root of its complete tree.
func Finalize(root *cobra.Command) { cmdline.Finalize(root) }

// Main calls [Finalize], executes a command with the process's arguments, and exits: with 2 after an error that precedes a command's RunE,
// such as a wrong flag, and with 1 after any other error. Long flags may have one dash.
//
// SIGINT and SIGTERM cancel the command's context. At a second signal, at least a second later, the agent command stops its units, and
// at the third it exits.
func Main(root *cobra.Command) { cmdline.Main(root) }
