package clustercli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/cli/internal/command"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/gateway"
)

// App describes an application. Its fields have the same meaning as in [cli.App].
type App struct {
	Name    string
	Config  *keelson.Config
	Started func(ctx context.Context, cluster *keelson.Cluster) error

	// Node holds the defaults of the node command, whose flags are written into it. Nil means no node command.
	Node *keelson.JoinConfig

	Agent           *agent.Config
	RunAgent        func(ctx context.Context, a *agent.Agent) error
	Gateway         *gateway.ServerConfig
	GatewayInServer bool
	BackupStorages  map[string]func(ctx context.Context, url string) (keelson.BackupStorage, error)
	Dashboard       dashboard.Config
	Kubeconfig      string
	EnvPrefix       string
	JSONLogs        bool
}

// Commands extends [cli.Commands] with the node command.
type Commands struct {
	cli.Commands
	Node *cobra.Command // nil without App.Node
}

// New creates the commands. They can be executed once.
func New(app App) Commands {
	p := app.program()
	commands := Commands{Commands: cli.Commands(command.New(p))}
	if app.Node != nil {
		commands.Node = (&node{cfg: app.Node}).command(&p.App)
		commands.Root.AddCommand(commands.Node)
	}
	return commands
}

func (app App) program() *command.Program {
	cfg := app.Config
	if cfg == nil {
		cfg = &keelson.Config{}
	}
	p := &command.Program{
		App: cmdline.App{
			Name: app.Name, Parts: cfg.Parts, Agent: app.Agent, RunAgent: app.RunAgent, EnvPrefix: app.EnvPrefix, JSONLogs: app.JSONLogs,
		},

		Kubeconfig: app.Kubeconfig, BackupStorages: app.BackupStorages, Dashboard: app.Dashboard, Pods: true,
		Builtins: builtin.Kinds, Gateway: app.Gateway, GatewayInServer: app.GatewayInServer,
		Config:   &cfg.Config,
		NewPlane: func() (command.Plane, error) { return keelson.New(*cfg) },
	}
	if app.Started != nil {
		p.Started = func(ctx context.Context, plane command.Plane) error {
			return app.Started(ctx, plane.(*keelson.Cluster))
		}
	}
	return p
}

// NewNode returns only the node command, as the root command of a binary for machines that run no control plane.
func NewNode(cfg *keelson.JoinConfig) *cobra.Command {
	return (&node{cfg: cfg}).command(&cmdline.App{})
}
