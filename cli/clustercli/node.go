package clustercli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/wording"
	"github.com/keelson-dev/keelson/kubelet/podnetwork"
	"github.com/keelson-dev/keelson/proxy/networkpolicy"
	"github.com/keelson-dev/keelson/proxy/nftables"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// defaultDataDir is the default of keelson.JoinConfig.DataDir.
const defaultDataDir = "/var/lib/keelson"

// node is the node command: its configuration, and the flags that are not fields of the configuration.
type node struct {
	cfg *keelson.JoinConfig

	runtime, cni, podInterface string
	podCIDRs                   []netip.Prefix
	services, shared, policies bool
	healthz                    netip.AddrPort
}

func (n *node) command(app *cmdline.App) *cobra.Command {
	cfg := n.cfg
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Join this machine to a cluster, and run its pods",
		Long: `Join this machine to a cluster, and run its pods: as processes, or as containers with --runtime.
A restart with the same --data-dir needs neither --join, --ca-hash nor a token. Pods keep running when the command exits.`,
		Example: fmt.Sprintf(`  # Keep the token from "token create node" in a file, or in KEELSON_TOKEN.
  %[1]s --join https://10.0.0.1:6443 --ca-hash sha256:... --token-file ./token

  # Run containers, with a pod network and Services. This needs root.
  %[1]s --join ... --runtime /run/containerd/containerd.sock --cni /etc/cni/net.d --services`, strings.TrimSpace(app.Name+" node")),
		RunE: n.run,
	}
	f := cmd.Flags()
	cmdline.JoinFlags(f, &cfg.Servers, &cfg.CAHash, &cfg.Token)
	n.machineFlags(f)
	n.networkFlags(f)
	resourceFlags(f, &cfg.Node.Kubelet)
	cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) { registrationFlags(f, &cfg.Node.Kubelet) })
	app.Daemon(cmd, &cfg.Logger, func() error { return n.complete(f) })
	cmdline.AcceptCommonForms(cmd)
	return cmd
}

func (n *node) machineFlags(f *pflag.FlagSet) {
	cfg, k := n.cfg, &n.cfg.Node.Kubelet
	f.StringVar(&cfg.DataDir, "data-dir", cfg.DataDir, "`directory` for the node's state; empty means "+defaultDataDir)
	f.StringVar(&cfg.Node.Name, "name", cfg.Node.Name, "the node's name; empty means the one that it joined under, or else the host name")
	f.StringVar(&n.runtime, "runtime", "", "`socket` of a container runtime; without it pods are processes")
	f.BoolVar(&n.shared, "shared", false, "neither delete images nor evict pods under pressure, "+
		"because other software shares the machine; with --runtime, and without --eviction-*")
	f.BoolVar(&k.StandardLayout, "standard-layout", k.StandardLayout, "use port 10250, /var/lib/kubelet and /var/log/pods, as DaemonSets "+
		"expect; an existing node keeps its layout (default: with --runtime, if available)")
	f.StringVar(&cfg.Node.StaticPodPath, "pod-manifest-path", cfg.Node.StaticPodPath, "`directory` of static pod manifests")
	f.DurationVar(&k.ShutdownGracePeriod, "shutdown-grace-period", k.ShutdownGracePeriod,
		"how long systemd-logind delays a shutdown while pods terminate, such as 30s")
	f.DurationVar(&k.ShutdownGracePeriodCriticalPods, "shutdown-grace-period-critical-pods", k.ShutdownGracePeriodCriticalPods,
		"the last part of --shutdown-grace-period, for critical pods")
}

func (n *node) networkFlags(f *pflag.FlagSet) {
	k := &n.cfg.Node.Kubelet
	f.Func("address", "this machine's `IP` address, or one of each family separated by a comma (default: the one that reaches --join)",
		func(text string) error {
			k.Address, k.SecondaryAddress, _ = strings.Cut(text, ",")
			return nil
		})
	f.StringVar(&n.cni, "cni", "", "`directory` of the runtime's CNI configurations, to connect pods with those of other machines")
	f.Func("dns", "`IP` address of the cluster's DNS server, for pods", func(text string) error {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			return errors.New("want one IP address, such as 10.96.0.10")
		}
		k.ClusterDNS = []netip.Addr{ip}
		return nil
	})
	f.BoolVar(&n.services, "services", false, "make Services reachable from here, with nftables")
	f.TextVar(&n.healthz, "healthz", cmp.Or(n.cfg.ProxyHealthzAddress, netip.AddrPortFrom(netip.IPv4Unspecified(), 10256)),
		"with --services, the `address` of the health check for load balancers, or empty for none")
	f.StringVar(&n.podInterface, "pod-interface", "", "with --services, the bridge of a network plugin other than --cni, such as cni0")
	f.Func("pod-cidr", "with --services, the `CIDRs` of pods, separated by commas, for a network plugin without a bridge, such as Cilium",
		func(list string) error {
			for text := range strings.SplitSeq(list, ",") {
				cidr, err := netip.ParsePrefix(text)
				if err != nil {
					return fmt.Errorf("%q: want CIDRs separated by commas, such as 10.244.0.0/16", text)
				}
				n.podCIDRs = append(n.podCIDRs, cidr)
			}
			return nil
		})
	f.BoolVar(&n.policies, "network-policy", false, "enforce NetworkPolicies; needs --runtime, and --network-policy on the control plane")
	cmdline.Needs(f, "pod-interface", "services")
	cmdline.Needs(f, "pod-cidr", "services")
}

// complete sets the defaults that depend on other flags.
func (n *node) complete(f *pflag.FlagSet) (err error) {
	cfg := n.cfg
	if n.runtime != "" {
		cfg.Node.PreferStandardLayout = !f.Changed("standard-layout")
		cfg.Node.Kubelet.DevicePlugins = true
	}
	if cfg.Node.Name == "" {
		if cfg.Node.Name, err = keelson.DefaultNodeName(cfg.DataDir); err != nil {
			return fmt.Errorf("--name: %w", err)
		}
	}
	return cmdline.CompleteJoin(n.pkiDir(), &cfg.Servers, &cfg.CAHash, cfg.Token)
}

// pkiDir returns where keelson.Join keeps the certificates.
func (n *node) pkiDir() string {
	return filepath.Join(cmp.Or(n.cfg.DataDir, defaultDataDir), "nodes", n.cfg.Node.Name, "pki")
}

func (n *node) run(cmd *cobra.Command, _ []string) error {
	ctx, stop := cmdline.WithSignals(wording.WithFlags(cmd.Context()))
	defer stop()
	cfg := n.cfg
	defer cmdline.SurviveHangups(cfg.Logger)()
	if n.runtime != "" {
		containers, err := cri.Dial(ctx, n.runtime, cri.Config{SharedMachine: n.shared})
		if err != nil {
			return err
		}
		defer containers.Close(context.WithoutCancel(ctx))
		cfg.Node.Runtime = containers
	}
	if err := n.addNetwork(cmd.Flags().Changed("healthz")); err != nil {
		return err
	}
	ctx, accepted := cmdline.WithJoinRetries(ctx)
	joined, err := keelson.Join(ctx, *cfg)
	if err != nil {
		return cmdline.JoinFailure(ctx, err)
	}
	defer cmdline.ReportJoin(cmd.OutOrStdout(), joined.Name(), accepted, func() { cmdline.SaveJoin(n.pkiDir(), cfg.Servers, cfg.Logger) })()
	defer cmdline.NotifyReady(ctx, cfg.Logger)()
	return errors.Join(joined.Run(ctx), joined.Close())
}

func (n *node) addNetwork(healthzGiven bool) (err error) {
	cfg := n.cfg
	if n.cni != "" {
		n.podInterface = cmp.Or(n.podInterface, podnetwork.Bridge)
		if cfg.Node.Network, err = podnetwork.New(podnetwork.Config{CNIDir: n.cni, Logger: cfg.Logger}); err != nil {
			return err
		}
	}
	if n.policies {
		if cfg.Node.NetworkPolicy, err = networkpolicy.New(networkpolicy.Config{Logger: cfg.Logger}); err != nil {
			return err
		}
	}
	if n.services {
		cfg.ProxyHealthzAddress = healthzAddress(n.healthz, healthzGiven, cfg.Logger)
		cfg.Dataplane, err = nftables.New(nftables.Config{PodInterface: n.podInterface, PodCIDRs: n.podCIDRs, Logger: cfg.Logger})
	}
	return err
}

// healthzAddress returns the address of --healthz. The default yields to a process that already uses the port, such as kube-proxy.
func healthzAddress(at netip.AddrPort, given bool, log *zap.Logger) netip.AddrPort {
	if given {
		return at
	}
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		log.Warn("load balancers get no health check from this node: choose another address with --healthz", zap.Error(err))
		return netip.AddrPort{}
	}
	return at
}
