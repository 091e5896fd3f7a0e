package command

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// Program is a cli.App or a clustercli.App.
type Program struct {
	Name, Kubeconfig, EnvPrefix string
	JSONLogs, AlwaysPrintToken  bool
	Pods                        bool // the control plane is a keelson.Cluster

	Builtins func() []*kind.Kind // the control plane's built-in kinds

	Config   Config
	NewPlane func() (Plane, error)
	Started  func(context.Context, Plane) error // may be nil

	Agent    *agent.Config // may be nil
	RunAgent func(context.Context, *agent.Agent) error

	BackupStorages map[string]func(ctx context.Context, url string) (controlplane.BackupStorage, error)
	Dashboard      dashboard.Config

	commands Commands
}

// Config points to the fields that controlplane.Config and keelson.Config share.
type Config struct {
	DataDir             *string
	Keys                *store.Keyring
	Backups             *controlplane.BackupSchedule
	Join                *controlplane.JoinConfig
	Store               *func(*store.Config)
	StorageQuota        *int64
	EventTTL            *time.Duration
	Listen              *string
	Listener            *net.Listener
	Hosts               *[]string
	CertificateLifetime *time.Duration
	Authenticators      *[]authn.Authenticator
	Authorizers         *[]authz.Authorizer
	Audit               **audit.Config
	Kinds               *[]*kind.Kind
	Agents              *[]controlplane.Agents
	Scheduler           *scheduler.Config
	Logger              **zap.Logger
}

// Plane is a *controlplane.ControlPlane or a *keelson.Cluster.
type Plane interface {
	http.Handler
	Run(context.Context) error
	Ready(context.Context) error
	URL() string
	Kubeconfig(context.Context) (https.Kubeconfig, error)
	Servers(context.Context) ([]string, error)
	CAHash(context.Context) (string, error)
	AgentToken(context.Context, *kind.Kind, time.Duration) (string, error)
}

// Commands has the fields of cli.Commands.
type Commands struct {
	Root, Server, Agent *cobra.Command
}

// New creates a program's commands. A new command goes into the call of LaterCommands: applications may own its name.
func New(p *Program) Commands {
	p.Name = cmp.Or(p.Name, strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe"))
	root := group(p.Name, "Run and operate a cluster")
	p.commands = Commands{Root: root, Server: p.serverCommand()}
	root.AddCommand(p.commands.Server)
	if p.Agent != nil {
		p.commands.Agent = p.agentCommand()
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
		LaterCommands(root, p.portForwardCommand())
	}
	if len(*p.Config.Agents) > 0 {
		root.AddCommand(p.drainCommand(), p.uncordonCommand())
		LaterCommands(root, p.enrollmentCommand(), p.cordonCommand())
		LaterCommands(root, p.restartCommands()...)
		LaterCommands(root, p.dataCommands()...)
	}
	root.AddCommand(p.rolloutCommands()...)
	AcceptCommonForms(root)
	additionsOf(root).program = p
	LaterCommands(root, p.applyCommand(), p.getCommand(), p.deleteCommand(), p.waitCommand())
	return p.commands
}

// group returns a command that only has subcommands.
func group(use, short string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, SuggestionsMinimumDistance: 2}
	cmd.Args = wantCommand
	cmd.Run = func(*cobra.Command, []string) {} // without it, cobra succeeds whatever the arguments are
	cmd.AddCommand(subcommands...)
	return cmd
}

func wantCommand(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return unknownArgument(cmd, args[0])
	}
	return usagef("want a command\n\n%s", strings.TrimSpace(cmd.UsageString()))
}

// example formats a command's examples, in which $0 stands for the program.
func (p *Program) example(lines ...string) string {
	return "  " + strings.ReplaceAll(strings.Join(lines, "\n  "), "$0", p.Name)
}
