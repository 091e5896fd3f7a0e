// Node joins this machine to a remote Keelson cluster as a node, and runs until it is interrupted:
//
//	go run ./examples/orchestrator --machines --listen 0.0.0.0:6443 --data-dir ./cluster   # prints the join command
//	go run ./examples/node --join https://10.0.0.1:6443 --ca-hash sha256:... --token ...   # on each other machine
//
// Pods run as host processes, or as containers with --runtime unix:///run/containerd/containerd.sock. With --cni
// /etc/cni/net.d, which requires root, pods get IP addresses that are reachable from all nodes. With --services,
// Services are reachable from this machine.
//
// A new container node uses port 10250, /var/lib/kubelet and /var/log/pods, unless another kubelet has them or
// --standard-layout=false is given.
//
// A restart with the same --data-dir needs no token. Pods keep running when the command exits.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/kubelet/podnetwork"
	"github.com/keelson-dev/keelson/proxy/networkpolicy"
	"github.com/keelson-dev/keelson/proxy/nftables"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/process"
)

type options struct {
	join             keelson.JoinConfig
	podInterface     string
	podCIDRs         []netip.Prefix
	runtime, cni     string
	services, chatty bool
	shared, policies bool
	healthzGiven     bool
}

func main() {
	process.Main() // lets the node supervise pods; never returns in a supervisor
	o, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "node:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "node:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("node", flag.ContinueOnError)
	servers := f.String("join", "", "URLs of the cluster's control planes, with commas in between")
	f.StringVar(&o.join.CAHash, "ca-hash", "", "hash of the cluster's CA")
	f.StringVar(&o.join.Token, "token", "", "token to join with; only the first start needs it")
	f.StringVar(&o.join.DataDir, "data-dir", "", "directory that keeps the node; /var/lib/keelson without it")
	f.StringVar(&o.join.Node.Name, "name", "", "the node's name (default: the name it joined under with --data-dir, or else the hostname)")
	f.Func("address", "this machine's IP address, or one of each family separated by a comma (default: the one that reaches --join)", func(text string) error {
		o.join.Node.Kubelet.Address, o.join.Node.Kubelet.SecondaryAddress, _ = strings.Cut(text, ",")
		return nil
	})
	f.StringVar(&o.runtime, "runtime", "", "socket of a container runtime; without it pods are processes")
	f.StringVar(&o.cni, "cni", "", "directory of the runtime's CNI configurations, to connect pods with those of other machines")
	f.Func("dns", "address of the cluster's name server, for pods; none without it", func(text string) error {
		ip, err := netip.ParseAddr(text)
		o.join.Node.Kubelet.ClusterDNS = []netip.Addr{ip}
		return err
	})
	f.BoolVar(&o.shared, "shared", false, "neither delete images nor evict pods under pressure, "+
		"because other software shares the machine; with --runtime, and without --eviction-*")
	f.BoolVar(&o.join.Node.Kubelet.StandardLayout, "standard-layout", false,
		"use port 10250, /var/lib/kubelet and /var/log/pods, as DaemonSets expect; an existing node keeps its layout (default: with --runtime, if available)")
	f.BoolVar(&o.services, "services", false, "make Services reachable from here, by nftables")
	f.TextVar(&o.join.ProxyHealthzAddress, "healthz", netip.MustParseAddrPort("0.0.0.0:10256"), "with --services, the address of the health check for load balancers, or empty for none")
	f.StringVar(&o.podInterface, "pod-interface", "", "with --services, the bridge of another network plugin than --cni, such as flannel's cni0")
	f.Func("pod-cidr", "with --services, the CIDRs of pods, separated by commas, for a network plugin without a bridge, such as Cilium", func(list string) error {
		for text := range strings.SplitSeq(list, ",") {
			cidr, err := netip.ParsePrefix(text)
			if err != nil {
				return err
			}
			o.podCIDRs = append(o.podCIDRs, cidr)
		}
		return nil
	})
	f.BoolVar(&o.policies, "network-policy", false, "enforce NetworkPolicies with nftables; needs --runtime, and --network-policy on the control plane")
	f.StringVar(&o.join.Node.StaticPodPath, "pod-manifest-path", "", "directory of static pod manifests, such as /etc/kubernetes/manifests")
	f.DurationVar(&o.join.Node.Kubelet.ShutdownGracePeriod, "shutdown-grace-period", 0, "how long systemd-logind delays a shutdown while pods terminate, such as 30s")
	f.DurationVar(&o.join.Node.Kubelet.ShutdownGracePeriodCriticalPods, "shutdown-grace-period-critical-pods", 0, "the last part of --shutdown-grace-period, for critical pods")
	resourceFlags(f, &o.join.Node.Kubelet)
	f.BoolVar(&o.chatty, "v", false, "verbose logging")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q", f.Arg(0))
	}
	given := map[string]bool{}
	f.Visit(func(set *flag.Flag) { given[set.Name] = true })
	o.join.Node.PreferStandardLayout, o.healthzGiven = !given["standard-layout"] && o.runtime != "", given["healthz"]
	for _, name := range []string{"pod-interface", "pod-cidr"} {
		if given[name] && !o.services {
			return o, fmt.Errorf("--%s needs --services", name)
		}
	}
	o.join.Node.Kubelet.DevicePlugins = o.runtime != ""
	if *servers == "" {
		return o, errors.New("--join is required: the URL of a control plane, such as https://10.0.0.1:6443")
	}
	o.join.Servers = strings.Split(*servers, ",")
	if o.join.Node.Name == "" {
		var err error
		if o.join.Node.Name, err = keelson.DefaultNodeName(o.join.DataDir); err != nil {
			return o, fmt.Errorf("--name: %w", err)
		}
	}
	return o, nil
}

func run(ctx context.Context, o options) (err error) {
	level := zap.WarnLevel
	if o.chatty {
		level = zap.DebugLevel
	}
	cfg := zap.NewDevelopmentConfig()
	cfg.Level, cfg.DisableStacktrace = zap.NewAtomicLevelAt(level), true
	if o.join.Logger, err = cfg.Build(); err != nil {
		return err
	}
	if o.runtime != "" {
		containers, err := cri.Dial(ctx, o.runtime, cri.Config{SharedMachine: o.shared})
		if err != nil {
			return err
		}
		defer func() { _ = containers.Close(context.WithoutCancel(ctx)) }()
		o.join.Node.Runtime = containers
	}
	if o.cni != "" {
		o.podInterface = cmp.Or(o.podInterface, podnetwork.Bridge)
		if o.join.Node.Network, err = podnetwork.New(podnetwork.Config{CNIDir: o.cni, Logger: o.join.Logger}); err != nil {
			return err
		}
	}
	if o.policies {
		if o.join.Node.NetworkPolicy, err = networkpolicy.New(networkpolicy.Config{Logger: o.join.Logger}); err != nil {
			return err
		}
	}
	if o.services {
		o.join.ProxyHealthzAddress = healthzAddress(o.join.ProxyHealthzAddress, o.healthzGiven, o.join.Logger)
		if o.join.Dataplane, err = nftables.New(nftables.Config{PodInterface: o.podInterface, PodCIDRs: o.podCIDRs, Logger: o.join.Logger}); err != nil {
			return err
		}
	}
	node, err := keelson.Join(ctx, o.join)
	if err != nil {
		return err
	}
	fmt.Printf("%s has joined %s\n", node.Name(), cmp.Or(o.join.Servers...))
	return errors.Join(node.Run(ctx), node.Close())
}
