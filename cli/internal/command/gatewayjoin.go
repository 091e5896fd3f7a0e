package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// gatewayJoin decides whether the gateway command joins or uses a kubeconfig, and runs a gateway that joins.
type gatewayJoin struct {
	*Program
	cmd   *cobra.Command
	cfg   gateway.JoinConfig
	token *string // of --token, which is a bearer token unless the gateway joins

	// The variables of --data-dir and --token may be meant for a server or an agent that shares the environment.
	inheritsDataDir, inheritsToken bool

	joins bool
}

func (j *gatewayJoin) defineFlags() {
	f := j.cmd.Flags()
	j.token = cmdline.SecretOf(f, "token")
	f.Lookup("token").Usage = "`token` to join with, which only the first start needs; without --data-dir, a bearer token"
	f.StringSliceVar(&j.cfg.Servers, "join", nil, "`URLs` of control planes, separated by commas")
	f.StringVar(&j.cfg.CAHash, "ca-hash", "", "`hash` of the cluster's CA")
	f.StringVar(&j.cfg.DataDir, "data-dir", "", "`directory` for the certificate of a gateway that joins")
	f.StringVar(&j.cfg.Name, "name", "", "this gateway's name, with --data-dir; empty means the one it has joined with, or the host name")
	for _, name := range []string{"join", "ca-hash", "name"} {
		cmdline.Needs(f, name, "data-dir")
	}
	for _, name := range []string{"kubeconfig", "server", "certificate-authority"} {
		cmdline.Alternatives(f, "data-dir", name)
	}
}

// noteInherited must be called before the environment is applied to the flags.
func (j *gatewayJoin) noteInherited() {
	f := j.cmd.Flags()
	hasVariable := func(flag string) bool { return os.Getenv(j.Variable(flag)) != "" }
	j.inheritsDataDir = hasVariable("data-dir") && !f.Changed("data-dir") && !f.Changed("name") && !f.Changed("ca-hash")
	j.inheritsToken = (hasVariable("token") || hasVariable("token-file")) && !f.Changed("token") && !f.Changed("token-file")
	if j.inheritsToken { // a variable is ignored unless its flag's prerequisites are set
		cmdline.Needs(f, "token", "data-dir")
		cmdline.Needs(f, "token-file", "data-dir")
	}
	if j.inheritsDataDir && hasVariable("kubeconfig") {
		cmdline.Needs(f, "data-dir", "join")
	}
}

func (j *gatewayJoin) complete() error {
	_, neverJoined := os.Stat(j.pki())
	meantForServer := j.inheritsDataDir && len(j.cfg.Servers) == 0 && neverJoined != nil
	if j.joins = j.cfg.DataDir != "" && !meantForServer; !j.joins {
		if j.inheritsToken {
			*j.token = ""
		}
		return nil
	}
	j.cfg.Token = *j.token
	j.cfg.Name = cmp.Or(j.cfg.Name, gatewayapi.SavedName(j.cfg.DataDir))
	if j.cfg.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("--name: %w", err)
		}
		j.cfg.Name = strings.ToLower(host)
	}
	return cmdline.CompleteJoin(j.pki(), &j.cfg.Servers, &j.cfg.CAHash, j.cfg.Token)
}

func (j *gatewayJoin) pki() string { return gatewayapi.CertificateDir(j.cfg.DataDir) }

func (j *gatewayJoin) run(ctx context.Context) (err error) {
	ctx, stop := cmdline.WithSignals(ctx)
	defer stop()
	// A first start that fails must leave no record. A restart that fails reports that in its record, so that the loss is noticed.
	if gatewayapi.SavedName(j.cfg.DataDir) == "" {
		if err := j.tryGateway(ctx); err != nil {
			return err
		}
	}
	j.cfg.Logger, j.cfg.Dial = j.Gateway.Logger, adminapi.DialOf(ctx)
	ctx, joined := cmdline.WithJoinRetries(ctx)
	id, err := gateway.Join(ctx, j.cfg)
	if err != nil {
		return cmdline.JoinFailure(ctx, err)
	}
	defer func() { err = errors.Join(err, id.Close()) }()
	defer cmdline.ReportJoin(j.cmd.ErrOrStderr(), j.cfg.Name, joined, func() { cmdline.SaveJoin(j.pki(), j.cfg.Servers, j.cfg.Logger) })()

	// The identity reports until the last request has finished. If it is revoked, the gateway stops gracefully.
	identityCtx, stopIdentity := context.WithCancelCause(context.WithoutCancel(ctx))
	ctx, stopServing := context.WithCancel(ctx)
	var running sync.WaitGroup
	var identityErr error
	running.Go(func() {
		defer stopServing()
		identityErr = id.Run(identityCtx)
	})
	err = j.runGateway(ctx, j.cmd, id.Client())
	stopIdentity(err)
	running.Wait()
	return errors.Join(identityErr, err)
}
