package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

const (
	defaultGatewayAddress = "127.0.0.1:8080"
	serverGatewayPrefix   = "gateway-" // of the server's flags

	// memberGatewayUser is the user of a gateway in a member. It has the permissions of one that has joined, but no record of its own.
	memberGatewayUser = "system:gateway"

	// gatewayPatience limits a member's wait for its gateway. One that cannot fill its caches must not make systemd stop the member.
	gatewayPatience = 10 * time.Second
)

func (p *Program) gatewayCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Serve the gateway in its own process",
		Long: `Serve the gateway until SIGINT or SIGTERM, and then let its requests finish.
It joins the cluster as an agent does, and a restart needs only the same --data-dir. Without that flag, it uses a kubeconfig.`,
		Example: p.example(
			`# "token create gateway" prints the flags to join with.`,
			"$0 gateway --data-dir ./gateway --join https://10.0.0.1:6443 --ca-hash sha256:... --token-file ./token",
			"",
			"$0 gateway --data-dir ./gateway --listen :443 --redirect-listen :80 --tls-cert-file cert.pem --tls-key-file key.pem"),
	}
	p.withClient(cmd, func(ctx context.Context, c client.Client, _ string, _ []string) error {
		return p.runGateway(ctx, cmd, c)
	})
	f := cmd.Flags()
	f.StringVar(&p.Gateway.Address, "listen", cmp.Or(p.Gateway.Address, defaultGatewayAddress), "`address` at which to serve clients")
	defineGatewaySettings(f, "", p.Gateway)
	cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) { defineAccessLog(cmd, f, "", p.Gateway) })
	join := &gatewayJoin{Program: p, cmd: cmd}
	join.defineFlags()
	p.Daemon(cmd, &p.Gateway.Logger, func() error { return cmp.Or(p.checkGateway("listen", p.Gateway.Address, ""), join.complete()) })
	applySettings, runWithKubeconfig := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		join.noteInherited()
		return applySettings(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		defer cmdline.SurviveHangups(p.Gateway.Logger)()
		if join.joins {
			return join.run(wording.WithFlags(cmd.Context()))
		}
		return runWithKubeconfig(cmd, args)
	}
	return cmd
}

// defineGatewaySettings defines the flags that the gateway and server commands share, and returns their names.
func defineGatewaySettings(into *pflag.FlagSet, prefix string, cfg *gateway.ServerConfig) (names []string) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&cfg.Domain, "domain", cfg.Domain, "`host` at which clients reach the gateway, which then serves only it and its subdomains")
	f.StringVar(&cfg.CertFile, prefix+"tls-cert-file", cfg.CertFile, "`file` with the certificate for HTTPS; it is reloaded when it changes")
	f.StringVar(&cfg.KeyFile, prefix+"tls-key-file", cfg.KeyFile, "`file` with the key of that certificate")
	f.StringVar(&cfg.RedirectAddress, prefix+"redirect-listen", cfg.RedirectAddress, "`address` at which to redirect HTTP to HTTPS")
	f.StringVar(&cfg.MetricsAddress, prefix+"metrics-listen", cfg.MetricsAddress,
		"`address` at which to serve /metrics, /readyz and /healthz, without TLS or authentication")
	f.DurationVar(&cfg.StopDelay, prefix+"stop-delay", cfg.StopDelay,
		"how long to accept connections after SIGTERM; 0 means 5s if /readyz was ever requested, and -1s none")
	f.DurationVar(&cfg.StopTimeout, prefix+"stop-timeout", cfg.StopTimeout, "how long requests may then take to finish; 0 means 30s")
	f.VisitAll(func(flag *pflag.Flag) { names = append(names, flag.Name) })
	into.AddFlagSet(f)
	return names
}

// defineAccessLog is apart from the other settings, since a released application may have its own flag with that name.
func defineAccessLog(cmd *cobra.Command, f *pflag.FlagSet, prefix string, cfg *gateway.ServerConfig) (name string) {
	const usage = "write a line of JSON for each request to standard output"
	flag := f.VarPF(accessLogFlag{cmd: cmd, to: &cfg.AccessLog}, prefix+"access-log", "", usage)
	flag.NoOptDefVal = "true"
	return flag.Name
}

// accessLogFlag turns the access log on or off. A destination that the application has set takes the place of standard output.
type accessLogFlag struct {
	cmd *cobra.Command
	to  *io.Writer
}

func (f accessLogFlag) String() string   { return strconv.FormatBool(*f.to != nil) }
func (f accessLogFlag) Type() string     { return "bool" }
func (f accessLogFlag) IsBoolFlag() bool { return true }

func (f accessLogFlag) Set(value string) error {
	switch on, err := strconv.ParseBool(value); {
	case err != nil:
		return err
	case !on:
		*f.to = nil
	case *f.to == nil:
		*f.to = f.cmd.OutOrStdout()
	}
	return nil
}

// checkGateway finds errors in the flags before a join uses up a token, or a member opens its data.
func (p *Program) checkGateway(addressFlag, address, prefix string) error {
	cfg := p.Gateway
	if (cfg.CertFile == "") != (cfg.KeyFile == "") {
		return fmt.Errorf("set both --%[1]stls-cert-file and --%[1]stls-key-file, or neither", prefix)
	}
	if cfg.RedirectAddress != "" && cfg.CertFile == "" && cfg.TLS == nil {
		return fmt.Errorf("--%[1]sredirect-listen redirects to HTTPS, so it needs --%[1]stls-cert-file and --%[1]stls-key-file", prefix)
	}
	if cfg.StopTimeout < 0 {
		return fmt.Errorf("--%sstop-timeout %s: want a positive duration, or 0 for 30s", prefix, cfg.StopTimeout)
	}
	if cfg.Listen != nil { // the application decides what an address is
		return nil
	}
	err := checkAddress(addressFlag, address)
	if cfg.RedirectAddress != "" {
		err = cmp.Or(err, checkAddress(prefix+"redirect-listen", cfg.RedirectAddress))
	}
	if cfg.MetricsAddress != "" {
		err = cmp.Or(err, checkAddress(prefix+"metrics-listen", cfg.MetricsAddress))
	}
	return err
}

// tryGateway finds the errors that would make runGateway fail immediately: in the parts, the settings, the certificate's files and the
// addresses.
func (p *Program) tryGateway(ctx context.Context) error {
	cfg := *p.Gateway
	cfg.Logger = nil // the real server logs the same
	if _, err := gateway.NewServer(new(controlplane.Self).Client(), p.Parts, cfg); err != nil || cfg.Listen != nil {
		return err
	}
	for _, a := range gatewayAddresses(&cfg) {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", a.address)
		if err != nil {
			return fmt.Errorf("--%s %q: want a free host:port of this machine: %w", a.flag, a.address, err)
		}
		defer listener.Close() // after the loop, so that two flags cannot have one address
	}
	return nil
}

// gatewayAddress is an address of a gateway, with its flag in the gateway command and the end of the line that announces it.
type gatewayAddress struct{ address, flag, purpose string }

// gatewayAddresses returns the addresses that are set, in the order in which a server opens them.
func gatewayAddresses(cfg *gateway.ServerConfig) []gatewayAddress {
	return slices.DeleteFunc([]gatewayAddress{
		{address: cfg.Address, flag: "listen"},
		{address: cfg.RedirectAddress, flag: "redirect-listen", purpose: " for the redirect to HTTPS"},
		{address: cfg.MetricsAddress, flag: "metrics-listen", purpose: " for metrics and health checks"},
	}, func(a gatewayAddress) bool { return a.address == "" })
}

// runGateway serves the gateway in its own process.
func (p *Program) runGateway(ctx context.Context, cmd *cobra.Command, c client.Client) error {
	server, err := gateway.NewServer(c, p.Parts, announcingAddresses(*p.Gateway, cmd.ErrOrStderr()))
	if err != nil {
		return err
	}
	var notifying sync.WaitGroup
	defer notifying.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	notifying.Go(func() {
		if server.Ready(ctx) == nil {
			defer cmdline.NotifyReady(ctx, p.Gateway.Logger)()
			<-ctx.Done()
		}
	})
	return server.Run(ctx)
}

// announcingAddresses returns a configuration that prints each address that it opens, which may have had port 0.
func announcingAddresses(cfg gateway.ServerConfig, out io.Writer) gateway.ServerConfig {
	if cfg.Listen == nil {
		remaining := gatewayAddresses(&cfg)
		cfg.Listen = func(ctx context.Context, address string) (net.Listener, error) {
			listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
			if err == nil {
				fmt.Fprintf(out, "the gateway listens at %s%s\n", listener.Addr(), remaining[0].purpose)
			}
			remaining = remaining[1:]
			return listener, err
		}
	}
	return cfg
}

func (s *server) defineGatewayFlags(f *pflag.FlagSet) {
	taken := cmdline.HasFlag(s.cmd, "gateway")
	if taken && !s.GatewayInServer {
		return // nothing could turn the gateway on, so its other flags would have no effect
	}
	var address string
	if s.GatewayInServer {
		address = cmp.Or(s.Gateway.Address, defaultGatewayAddress)
	}
	f.StringVar(&s.gatewayAddress, "gateway", address, "`address` at which this member serves the gateway; empty means none")
	settings := defineGatewaySettings(f, serverGatewayPrefix, s.Gateway)
	for _, name := range append(settings, defineAccessLog(s.cmd, f, serverGatewayPrefix, s.Gateway)) {
		if !taken {
			cmdline.Needs(f, name, "gateway")
		}
	}
}

// withGateway returns the function that runs the control plane, and the gateway if this member serves it. The control plane stops only
// after the gateway, whose last requests go through it.
func (s *server) withGateway(plane Plane) (run func(context.Context) error, _ error) {
	if s.gatewayAddress == "" {
		return plane.Run, nil
	}
	cfg := *s.Gateway
	cfg.Address, cfg.Logger, cfg.Metrics = s.gatewayAddress, cmp.Or(cfg.Logger, s.Config.Logger), cmp.Or(cfg.Metrics, plane.Metrics())
	user := authn.User{Name: memberGatewayUser, Groups: []string{agentapi.GatewayGroup}}
	server, err := gateway.NewServer(plane.ClientFor(user), s.Parts, announcingAddresses(cfg, s.notes()))
	if err != nil {
		return nil, err
	}
	s.gatewayServer = server
	return func(ctx context.Context) error {
		planeCtx, stopPlane := context.WithCancel(context.WithoutCancel(ctx))
		defer stopPlane()
		ctx, stopGateway := context.WithCancel(ctx)
		var serving sync.WaitGroup
		var gatewayErr error
		serving.Go(func() {
			if plane.Ready(ctx) == nil {
				gatewayErr = server.Run(ctx)
			} else {
				<-ctx.Done() // Run reports why
			}
			stopPlane()
		})
		planeErr := plane.Run(planeCtx)
		stopGateway()
		serving.Wait()
		return errors.Join(planeErr, gatewayErr)
	}, nil
}

// awaitGateway waits until the member's gateway, if it has one, is ready. It returns false if that has stopped instead.
func (s *server) awaitGateway(ctx context.Context) bool {
	if s.gatewayServer == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayPatience)
	defer cancel()
	err := s.gatewayServer.Ready(ctx)
	return err == nil || errors.Is(err, context.DeadlineExceeded)
}
