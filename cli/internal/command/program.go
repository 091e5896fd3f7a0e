package command

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// Program is a cli.App or a clustercli.App.
type Program struct {
	cmdline.App

	Kubeconfig string
	Pods       bool // the control plane is a keelson.Cluster

	Builtins func() []*kind.Kind // the control plane's built-in kinds

	Config   *controlplane.Config // the application's, into which the flags are written
	NewPlane func() (Plane, error)
	Started  func(context.Context, Plane) error // may be nil

	BackupStorages map[string]func(ctx context.Context, url string) (controlplane.BackupStorage, error)
	Dashboard      dashboard.Config

	Gateway         *gateway.ServerConfig // after New, nil only if the application has no gateway
	GatewayInServer bool

	commands Commands

	mergedKinds  []*kind.Kind          // see ownKinds
	mergedAgents []controlplane.Agents // see allAgents
}

// Plane is a *controlplane.ControlPlane or a *keelson.Cluster.
type Plane interface {
	http.Handler
	Run(context.Context) error
	Ready(context.Context) error
	URL() string
	Client() client.Client
	ClientFor(authn.User) client.Client
	Metrics() prometheus.Registerer
	Kubeconfig(context.Context) (https.Kubeconfig, error)
	Servers(context.Context) ([]string, error)
	CAHash(context.Context) (string, error)
	AgentToken(context.Context, *kind.Kind, time.Duration) (string, error)
}

// Commands has the fields of cli.Commands.
type Commands struct {
	Root, Server, Agent, Gateway *cobra.Command
}

// New creates a program's commands. A new command goes into the call of LaterCommands: applications may own its name.
func New(p *Program) Commands {
	p.addParts()
	root := p.NewRoot("Run and operate a cluster")
	p.commands = Commands{Root: root, Server: p.serverCommand()}
	root.AddCommand(p.commands.Server)
	if p.Agent != nil {
		p.commands.Agent = p.AgentCommand()
		root.AddCommand(p.commands.Agent)
	}
	root.AddCommand(p.statusCommand(), p.tokenCommand(), p.kubeconfigCommand(), p.certificateCommand(), p.memberCommand(), p.backupCommand())
	root.AddCommand(p.explainCommand())
	if len(p.unitKinds("log")) > 0 {
		root.AddCommand(p.logsCommand())
	}
	if len(p.unitKinds("exec")) > 0 {
		root.AddCommand(p.execCommand())
	}
	if len(p.unitKinds(duplex.DialSubresource)) > 0 {
		cmdline.LaterCommands(root, p.portForwardCommand())
	}
	if len(p.allAgents()) > 0 {
		root.AddCommand(p.drainCommand(), p.uncordonCommand())
		cmdline.LaterCommands(root, p.enrollmentCommand(), p.cordonCommand())
		cmdline.LaterCommands(root, p.restartCommands()...)
		cmdline.LaterCommands(root, p.dataCommands()...)
	}
	root.AddCommand(p.rolloutCommands()...)
	cmdline.AcceptCommonForms(root)
	cmdline.Attach(root, p)
	cmdline.LaterCommands(root, p.applyCommand(), p.getCommand(), p.deleteCommand(), p.waitCommand())
	if p.Gateway != nil {
		p.commands.Gateway = p.gatewayCommand()
		cmdline.LaterCommands(root, p.commands.Gateway)
	}
	return p.commands
}

// program returns nil if the commands are not from New. The application may have replaced Root by a tree of its own.
func (c Commands) program() *Program {
	var p *Program
	if c.Server != nil && c.Server.HasParent() {
		p, _ = cmdline.Attached(c.Server.Parent()).(*Program)
	}
	if p == nil && c.Root != nil {
		p, _ = cmdline.Attached(c.Root).(*Program)
	}
	return p
}
