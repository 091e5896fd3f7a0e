package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/wording"
)

// AgentCommand returns the agent command of every binary. The Config's current values become the defaults of its flags, and its Runners
// decide which flags exist. The rest is read when the command runs.
func (app *App) AgentCommand() *cobra.Command {
	cfg := app.Agent
	partFlags, partsErr := app.fillAgent()
	var metricsAddress string
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Join this machine to a cluster, and run its share of the work",
		Long: `Join this machine to a cluster, and run its share of the work until SIGINT or SIGTERM.
A second signal, or closing the terminal, stops the work within its grace period. A third kills it and exits.
A restart with the same --data-dir needs neither --join, --ca-hash nor a token.
If the servers have a secret, the output of "token credential" replaces both the token and --ca-hash.`,
		Example: app.Example(
			`# The file has the output of "token create agent", or only its token.`,
			"$0 agent --data-dir ./agent --join https://10.0.0.1:6443 --ca-hash sha256:... --token-file ./token"),
		RunE: func(cmd *cobra.Command, _ []string) error { return app.runAgent(cmd, metricsAddress) },
	}
	f := cmd.Flags()
	JoinFlags(f, &cfg.Servers, &cfg.CAHash, &cfg.Token)
	f.StringVar(&cfg.DataDir, "data-dir", cfg.DataDir, "`directory` for the agent's certificates and state")
	name := f.String("name", "", "this machine's name; empty means the one that it joined under, or else the host name")
	extra := f.StringToString("labels", nil, "`labels` for the first registration, such as zone=a,disk=ssd")
	f.BoolVar(&cfg.Ephemeral, "ephemeral", cfg.Ephemeral, "leave the cluster when stopped")
	LaterFlags(cmd, func(f *pflag.FlagSet) {
		f.DurationVar(&cfg.PingInterval, "ping-interval", cfg.PingInterval,
			"how long the connection may be idle before a ping; 0 means 12s, and more applies up to 30% of the server's --timeout")
	})
	if len(cfg.Runners) > 0 {
		f.DurationVar(&cfg.DrainTimeout, "drain-timeout", cfg.DrainTimeout, "how long work may take to finish after SIGTERM; 0 stops it at once")
		LaterFlags(cmd, func(f *pflag.FlagSet) {
			f.Var((*ByteSize)(&cfg.MinFreeBytes), "min-free-space",
				"take no new work with less free in --data-dir; 0 means 64Mi, -1 no minimum")
			f.Var((*ByteSize)(&cfg.MaxTotalLogBytes), "max-unit-logs", "limit on the logs of all work together; 0 means 1Gi")
			f.StringVar(&cfg.PortRange, "port-range", cfg.PortRange, "`FIRST-LAST` numbers for the ports of work; empty means 20000-29999")
			f.StringVar(&cfg.AdvertiseIP, "advertise-ip", cfg.AdvertiseIP,
				"`IP` address at which clients reach those ports; empty means that of the route to the first server")
		})
	}
	LaterFlags(cmd, func(f *pflag.FlagSet) {
		f.StringVar(&metricsAddress, "metrics-listen", "", "`address` at which to serve /metrics, without TLS or authentication")
	})
	app.Daemon(cmd, &cfg.Logger, func() error {
		if partsErr != nil {
			return partsErr
		}
		return completeAgent(cfg, *name, *extra)
	})
	partsErr = errors.Join(partsErr, addPartFlags(f, partFlags))
	return cmd
}

func completeAgent(cfg *agent.Config, name string, extra map[string]string) error {
	switch {
	case cfg.Object == nil || reflect.ValueOf(cfg.Object).IsZero():
		return errors.New("App.Agent.Object: required")
	case cfg.DataDir == "":
		return errors.New("--data-dir is required, to keep the agent's identity")
	}
	if err := CompleteJoin(agentPKI(cfg), &cfg.Servers, &cfg.CAHash, cfg.Token); err != nil {
		return err
	}
	if name = cmp.Or(name, cfg.Object.GetName(), nodebootstrap.SavedName(agentPKI(cfg))); name == "" {
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("--name: %w", err)
		}
		name = strings.ToLower(host)
	}
	cfg.Object.SetName(name)
	if len(extra) > 0 {
		cfg.Object.SetLabels(labels.Merge(cfg.Object.GetLabels(), extra))
	}
	return nil
}

// agentPKI returns where agent.Join keeps the certificates.
func agentPKI(cfg *agent.Config) string { return filepath.Join(cfg.DataDir, "pki") }

func (app *App) runAgent(cmd *cobra.Command, metricsAddress string) (err error) {
	ctx, stop := WithSignals(wording.WithFlags(cmd.Context()))
	defer stop()
	ctx, release := withShutdown(ctx, app.Agent, cmd.ErrOrStderr())
	defer release()
	routes, stopMetrics, err := listenForMetrics(ctx, metricsAddress, app.Agent.Logger) // before a join uses up the token
	if err != nil {
		return err
	}
	defer stopMetrics()
	ctx, joined := WithJoinRetries(ctx)
	a, err := agent.Join(ctx, *app.Agent)
	if err != nil {
		return JoinFailure(ctx, err)
	}
	defer func() { err = errors.Join(err, a.Close()) }()
	routes.Handle("GET /metrics", a.MetricsHandler())
	defer ReportJoin(cmd.ErrOrStderr(), app.Agent.Object.GetName(), joined, func() {
		SaveJoin(agentPKI(app.Agent), app.Agent.Servers, app.Agent.Logger)
	})()
	defer NotifyReady(ctx, app.Agent.Logger)()
	if app.RunAgent != nil {
		return app.RunAgent(ctx, a)
	}
	return a.Run(ctx)
}
