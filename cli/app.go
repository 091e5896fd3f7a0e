package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/cli/internal/command"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/gateway"
)

// App describes an application. The zero value is a control plane without custom kinds.
type App struct {
	// Name is the name of the binary, for help and errors. Empty means the name under which it was started.
	Name string

	// Config configures the control plane. Its values are the defaults of the server's flags, which are written into it, so an application
	// can bind its own flags to it too. If it has a Logger, there are no flags for logging. Nil means the zero value.
	//
	// If DataDir is still empty after the server's PreRunE, it becomes NAME-data in the working directory, unless the user has passed
	// --data-dir "".
	Config *controlplane.Config

	// Started is called once the control plane is ready. ctx is canceled when it stops, and an error stops it. Nil means none.
	Started func(ctx context.Context, cp *controlplane.ControlPlane) error

	// Agent configures the agent command, as Config does the server command. Config.Parts fills it in, as app.Parts.FillAgent does;
	// otherwise it needs a Kind and an Object. The object's name defaults to the one that it joined under, or else the host name. Nil
	// means no agent command, unless the parts have app.Agents.
	Agent *agent.Config

	// RunAgent runs the agent after it has joined, for an application that runs other work alongside it. Nil means Agent.Run.
	RunAgent func(ctx context.Context, a *agent.Agent) error

	// Gateway holds the settings of the parts' gateway.Define, and the defaults of its flags, which are written into it. The gateway
	// command serves it, and so does the server command with --gateway. An empty Address means 127.0.0.1:8080. Nil means the zero value.
	Gateway *gateway.ServerConfig

	// GatewayInServer makes that address the default of the server's --gateway, so that every member serves the gateway.
	GatewayInServer bool

	// BackupStorages open the URLs of backup storages by their scheme, such as "s3". Directories need none.
	BackupStorages map[string]func(ctx context.Context, url string) (controlplane.BackupStorage, error)

	// Dashboard has the title, links and health checks for the server's --dashboard. Its User must be nil, since viewers log in with a token.
	Dashboard dashboard.Config

	// Kubeconfig is the file to which the server writes the administrator's kubeconfig, and in which the other commands look for it if
	// KUBECONFIG is not set. Empty means the file kubeconfig in the data directory, which also stands in if this one is read-only.
	Kubeconfig string

	// EnvPrefix is the prefix of the environment variables that set flags, as in KEELSON_DATA_DIR. Empty means KEELSON.
	EnvPrefix string

	// JSONLogs makes JSON the default of --log-format.
	JSONLogs bool
}

// Commands are the commands of an application. Root contains all the others.
//
// The application may set the PreRunE of Server, Agent and Gateway. When it runs, the flags, the environment and the config file have been
// applied, and the configuration has its Logger.
type Commands struct {
	Root, Server *cobra.Command
	Agent        *cobra.Command // nil without App.Agent or app.Agents
	Gateway      *cobra.Command // nil without gateway.Define; Finalize adds it to Root
}

// New creates the commands, which can be executed once. Config.Parts, Config.Kinds and Config.Agents must be set before the call.
func New(app App) Commands {
	cfg := app.Config
	if cfg == nil {
		cfg = &controlplane.Config{}
	}
	p := &command.Program{
		App: cmdline.App{
			Name: app.Name, Parts: cfg.Parts, Agent: app.Agent, RunAgent: app.RunAgent, EnvPrefix: app.EnvPrefix, JSONLogs: app.JSONLogs,
		},

		Kubeconfig: app.Kubeconfig, BackupStorages: app.BackupStorages, Dashboard: app.Dashboard,
		Builtins: builtin.Essential, Gateway: app.Gateway, GatewayInServer: app.GatewayInServer,
		Config:   cfg,
		NewPlane: func() (command.Plane, error) { return controlplane.New(*cfg) },
	}
	if app.Started != nil {
		p.Started = func(ctx context.Context, plane command.Plane) error {
			return app.Started(ctx, plane.(*controlplane.ControlPlane))
		}
	}
	return Commands(command.New(p))
}

// WithClient sets the RunE of an application's own command, and returns the command. It finds the cluster and the credentials as the
// built-in commands do, and gets their flags: --kubeconfig, --server, --certificate-authority, --token, --token-file and --namespace.
//
// The client is closed when run returns. The namespace is never empty. If cmd.Args is nil, the command takes no arguments.
//
// Without --server, the client moves between the members that the kubeconfig names. If it names one, and the user is an administrator or
// in the group keelson:gateways, the client also discovers the others. Without --token and --certificate-authority, it follows the
// changes of the kubeconfig, as https.FromKubeconfig does.
func (c Commands) WithClient(
	cmd *cobra.Command, run func(ctx context.Context, c client.Client, namespace string, args []string) error,
) *cobra.Command {
	return command.Commands(c).WithClient(cmd, run)
}

// Finalize adds the commands and flags that yield to the application's own: apply, get, delete and wait, and all that later releases add.
// Each is added only if its name is still free, and a flag loses its shorthand if that is taken. A Root whose Args the application has
// replaced, other than by cobra.NoArgs, gets no commands: their names may be its arguments.
//
// Main calls it. An application that calls cobra's Execute itself calls Finalize first, with the root of its complete tree.
func Finalize(root *cobra.Command) { cmdline.Finalize(root) }

// Main calls [Finalize], executes a command with the process's arguments, and exits: with 2 after an error that precedes a command's RunE,
// such as a wrong flag, with the remote command's code after exec, and with 1 after any other error. Long flags may have one dash.
//
// SIGINT and SIGTERM cancel the command's context. A second signal, at least a second later, exits the process. The agent command instead
// stops its units at the second signal, and exits at the third.
func Main(root *cobra.Command) { cmdline.Main(root) }
