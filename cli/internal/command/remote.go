package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/wording"
)

const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// remote is one run of a command that uses the API with the caller's credentials.
type remote struct {
	*Program
	cmd    *cobra.Command
	client *warningClient
	config https.Config

	namespace string // from --namespace, the kubeconfig or the ServiceAccount

	timeout time.Duration
	timer   *time.Timer // cancels the run; nil without a timeout
}

// remoteFlags specify how to reach the cluster.
type remoteFlags struct {
	kubeconfig, server, token, caFile string
}

// connected makes cmd connect to the cluster and call run. The command may also have the flag of withNamespace.
func (p *Program) connected(cmd *cobra.Command, run func(ctx context.Context, r *remote, args []string) error) *cobra.Command {
	var flags remoteFlags
	f := cmd.Flags()
	f.StringVar(&flags.kubeconfig, "kubeconfig", "", "the caller's kubeconfig `file`; without it, "+p.kubeconfigHelp())
	f.StringVar(&flags.server, "server", "", "`URL` of a control plane, instead of the kubeconfig's")
	f.StringVar(&flags.caFile, "certificate-authority", "", "`file` with the cluster's CA, instead of the kubeconfig's")
	cmdline.SecretFlags(f, &flags.token, "token", "bearer `token`, instead of the kubeconfig's credentials")
	if cmd.Args == nil {
		cmd.Args = arguments(0, 0)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cmdline.CheckFlags(cmd.Flags()); err != nil {
			return err
		}
		ctx, stop := cmdline.WithSignals(wording.WithFlags(cmd.Context()))
		defer stop()
		r := &remote{Program: p, cmd: cmd}
		if err := r.connect(flags); err != nil {
			return err
		}
		defer r.client.Close()
		var err error
		if cmd != p.commands.Gateway { // it waits out an outage, and reads only the application's own kinds
			err = r.checkServer(ctx)
		}
		if err == nil {
			err = run(ctx, r, args)
		}
		err = cmdline.EscapeError(err)
		if apierrors.IsUnauthorized(err) {
			return fmt.Errorf("%w: %s does not accept the credentials, which may be expired or revoked", err, r.config.Server)
		}
		return err
	}
	return cmd
}

// remoteCommand is connected for a command that may also have the flag of withTimeout.
func (p *Program) remoteCommand(cmd *cobra.Command, run func(ctx context.Context, r *remote, args []string) error) *cobra.Command {
	cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) { // so that a script need not know which commands ask
		f.BoolP("yes", "y", false, "do not ask for confirmation")
		f.Lookup("yes").Hidden = true
	})
	return p.connected(cmd, func(ctx context.Context, r *remote, args []string) error {
		timeout, _ := cmd.Flags().GetDuration("timeout") // 0 without the flag
		if timeout < 0 {
			return usagef("--timeout %s: want a positive duration, or 0 for none", timeout)
		}
		if timeout > 0 {
			var cancel context.CancelCauseFunc
			ctx, cancel = context.WithCancelCause(ctx)
			defer cancel(nil)
			r.timeout, r.timer = timeout, time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
			defer r.timer.Stop()
		}
		err := run(ctx, r, args)
		if err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			return fmt.Errorf("--timeout %s has passed: %w", timeout, err)
		}
		return err
	})
}

// ClientFunc is the body of an application's command.
type ClientFunc = func(ctx context.Context, c client.Client, namespace string, args []string) error

// WithClient implements cli.Commands.WithClient.
func (c Commands) WithClient(cmd *cobra.Command, run ClientFunc) *cobra.Command {
	p := c.program()
	if p == nil { // a default could find another cluster's kubeconfig
		cmd.RunE = func(*cobra.Command, []string) error {
			return errors.New("WithClient needs the Commands that cli.New returned")
		}
		return cmd
	}
	return p.withClient(withNamespace(cmd), run)
}

// withClient is Commands.WithClient without the flag --namespace.
func (p *Program) withClient(cmd *cobra.Command, run ClientFunc) *cobra.Command {
	return p.connected(cmd, func(ctx context.Context, r *remote, args []string) error {
		if flagValue(cmd, "server") == "" {
			var following sync.WaitGroup
			defer following.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			following.Go(func() { r.followMembers(ctx) })
		}
		return run(ctx, r.client.Client, r.namespace, args)
	})
}

// confirm wraps the function confirm. --timeout restarts when the user has answered.
func (r *remote) confirm(ctx context.Context, consequence string) error {
	if r.timer != nil && r.timer.Stop() {
		defer r.timer.Reset(r.timeout)
	}
	return confirm(ctx, r.cmd, consequence)
}

func withNamespace(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringP("namespace", "n", "", "`namespace` of the object; without it, the kubeconfig's or default")
	return cmd
}

func withTimeout(cmd *cobra.Command, timeout time.Duration) *cobra.Command {
	cmd.Flags().Duration("timeout", timeout, "how long to wait; 0 means no limit")
	return cmd
}

// quick is remoteCommand for a command that makes a few quick requests.
func (p *Program) quick(cmd *cobra.Command, run func(ctx context.Context, r *remote, args []string) error) *cobra.Command {
	return p.remoteCommand(withTimeout(cmd, requestTimeout), run)
}

// arguments accepts a number of arguments in a range.
func arguments(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > most {
			return cmdline.UnknownArgument(cmd, args[most])
		}
		if len(args) < least || slices.Contains(args[:least], "") {
			return usagef("too few arguments; want %s", cmd.UseLine())
		}
		return nil
	}
}

func (r *remote) connect(flags remoteFlags) (err error) {
	path := flags.kubeconfig
	flagsSuffice := flags.server != "" && flags.token != "" && flags.caFile != ""
	if path == "" && !flagsSuffice {
		if path, err = r.findKubeconfig(); err != nil {
			return err
		}
	}
	switch {
	case path != "":
		err = r.loadKubeconfig(path)
	case flags.server != "" && flags.token != "":
	case os.Getenv("KUBERNETES_SERVICE_HOST") != "":
		err = r.loadServiceAccount()
	default:
		err = usagef("no kubeconfig in %s: pass --kubeconfig; the server prints where it writes one, once it is ready", r.kubeconfigHelp())
	}
	if err != nil {
		return err
	}
	cfg := &r.config
	cfg.Server, cfg.UserAgent = cmp.Or(flags.server, cfg.Server), r.Name
	cfg.Dial = adminapi.DialOf(r.cmd.Context())
	if flags.server != "" {
		cfg.Servers = nil
	}
	if flags.token != "" {
		cfg.Token, cfg.CertData, cfg.KeyData = flags.token, nil, nil
	}
	if flags.caFile != "" {
		if cfg.CAData, err = os.ReadFile(flags.caFile); err != nil {
			return fmt.Errorf("--certificate-authority: %w", err)
		}
	}
	if flags.token == "" && flags.caFile == "" {
		private.Of(cfg).Kubeconfig = path
	}
	r.namespace = cmp.Or(flagValue(r.cmd, "namespace"), r.namespace, "default")
	r.client = &warningClient{note: r.note}
	r.client.Client, err = https.New(*cfg)
	return err
}

func (r *remote) loadKubeconfig(path string) (err error) {
	if r.config, err = https.LoadKubeconfig(path); err != nil {
		return err
	}
	file, err := readKubeconfig(path)
	_, current := file.currentContext()
	r.namespace = textOf(current, "namespace")
	return err
}

func (r *remote) loadServiceAccount() error {
	token, tokenErr := os.ReadFile(filepath.Join(serviceAccountDir, "token"))
	ca, caErr := os.ReadFile(filepath.Join(serviceAccountDir, "ca.crt"))
	namespace, namespaceErr := os.ReadFile(filepath.Join(serviceAccountDir, "namespace"))
	if err := cmp.Or(tokenErr, caErr, namespaceErr); err != nil {
		return fmt.Errorf("there is no kubeconfig, and the pod has no ServiceAccount token: %w", err)
	}
	address := net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), cmp.Or(os.Getenv("KUBERNETES_SERVICE_PORT"), "443"))
	r.config = https.Config{Server: "https://" + address, CAData: ca, Token: strings.TrimSpace(string(token))}
	r.namespace = strings.TrimSpace(string(namespace))
	return nil
}
