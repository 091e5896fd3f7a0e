package main

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson"
)

// options are the cluster's configuration, and the flags that this program adds to those of every server.
type options struct {
	cfg keelson.Config

	nodes                       int
	keepPods, machines, recover bool
	serviceCIDRs, podCIDRs      []netip.Prefix

	runtime, cni                     string
	shared, standard, preferStandard bool
	healthz                          netip.AddrPort
	healthzGiven                     bool
}

func (o *options) define(f *pflag.FlagSet) {
	f.Lookup("listen").Usage += "; 0.0.0.0:6443 with --runtime or --join"
	f.StringVar(&o.cfg.DNS, "dns", "127.0.0.1:0", "address of the DNS server for Services, or empty for none; port 53 with --runtime")
	f.IntVar(&o.nodes, "nodes", 1, "how many nodes with process pods run here")
	f.BoolVar(&o.keepPods, "keep-pods", false, "leave pods running when stopped, for the next start to adopt")
	f.BoolVar(&o.machines, "machines", false,
		"let other machines join as nodes and control planes, and run no process pods; needs --listen at an address that they reach")
	f.StringVar(&o.runtime, "runtime", "", "socket of a container runtime, such as /run/containerd/containerd.sock; needs root")
	f.StringVar(&o.cni, "cni", "/etc/cni/net.d", "directory of the runtime's CNI configurations, with --runtime")
	f.BoolVar(&o.shared, "shared", false,
		"with --runtime, neither delete images nor evict pods under pressure, because other software shares the machine")
	f.BoolVar(&o.standard, "standard-layout", false, "with --runtime, use port 10250, /var/lib/kubelet and /var/log/pods; "+
		"an existing node keeps its layout (default: if available, unless the data is in memory)")
	f.BoolVar(&o.cfg.NetworkPolicy, "network-policy", false, "enforce NetworkPolicies here with --runtime, and let other nodes do so")
	f.Func("service-cidr", "`CIDR` of Services, or one of each IP family separated by a comma (default: as before, or 10.96.0.0/16)",
		cidrs(&o.serviceCIDRs))
	f.Func("pod-cidr", "`CIDR` of pods, or one of each IP family separated by a comma; repeat it at every start (default 10.244.0.0/16)",
		cidrs(&o.podCIDRs))
	f.TextVar(&o.healthz, "healthz", netip.MustParseAddrPort("0.0.0.0:10256"),
		"with --runtime, the `address` of the health check for load balancers, or empty for none")
	f.BoolVar(&o.recover, "recover", false, `do what "member recover --yes" does, and exit`)
}

// cidrs returns the parser of a flag that takes one or two CIDRs.
func cidrs(to *[]netip.Prefix) func(string) error {
	return func(list string) error {
		*to = nil
		for _, text := range strings.SplitN(list, ",", 2) {
			cidr, err := netip.ParsePrefix(text)
			if err != nil {
				return err
			}
			*to = append(*to, cidr)
		}
		return nil
	}
}

func (o *options) check(given func(flag string) bool) error {
	for _, name := range []string{"cni", "shared", "standard-layout", "healthz"} {
		if given(name) && !given("runtime") {
			return fmt.Errorf("--%s needs --runtime", name)
		}
	}
	embedded := !o.machines && o.runtime == ""
	wantsProcessNodes := given("nodes") && o.nodes > 0
	switch {
	case o.nodes < 0 || o.nodes > 100:
		return fmt.Errorf("--nodes %d: want 0 to 100", o.nodes)
	case wantsProcessNodes && (given("runtime") || given("join")):
		return errors.New("--nodes runs process pods, which cannot be combined with --runtime or --join")
	case o.keepPods && o.cfg.DataDir == "":
		return errors.New("--keep-pods needs --data-dir: without it nothing could find the pods again")
	case o.recover && (o.cfg.DataDir == "" || given("restore")):
		return errors.New("--recover needs --data-dir, whose content it keeps, and so excludes --restore")
	case o.cfg.NetworkPolicy && embedded:
		return errors.New("--network-policy needs --runtime or --machines: process pods cannot be isolated")
	case (given("service-cidr") || given("pod-cidr")) && embedded:
		return errors.New("--service-cidr and --pod-cidr need --runtime or --machines: process pods and their Services use loopback addresses")
	}
	for _, services := range o.serviceCIDRs {
		if !slices.ContainsFunc(o.podCIDRs, func(pods netip.Prefix) bool { return pods.Addr().Is4() == services.Addr().Is4() }) {
			return fmt.Errorf("--service-cidr %s needs a --pod-cidr of its IP family", services)
		}
	}
	if o.podCIDRs[0].Addr().Is6() && !given("service-cidr") {
		return errors.New("an IPv6 --pod-cidr in first place needs --service-cidr, such as fd00:96::/112")
	}
	return nil
}

// complete checks the flags, sets the defaults that depend on other flags, and fills in the configuration.
func (o *options) complete(f *pflag.FlagSet) error {
	cfg, given := &o.cfg, f.Changed
	_, err := os.Stat(filepath.Join(cfg.DataDir, "member.json"))
	member := given("join") || (cfg.DataDir != "" && err == nil) // so that a restart needs no flags for it
	o.machines, o.healthzGiven = o.machines || member, given("healthz")
	o.preferStandard = !given("standard-layout") && cfg.DataDir != "" // a temporary cluster leaves nothing behind
	if !given("pod-cidr") {
		o.podCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	}
	if err := o.check(given); err != nil {
		return err
	}
	cfg.StopPods = !o.keepPods
	if !o.machines && o.runtime == "" {
		cfg.EmbeddedNetwork = true
		if runtime.GOOS == "linux" {
			cfg.Proxy = &keelson.ProxyConfig{}
		} else {
			fmt.Fprintln(os.Stderr, "Services get no traffic, because their addresses need Linux.")
		}
		for i := range o.nodes {
			cfg.Nodes = append(cfg.Nodes, keelson.NodeConfig{Name: "node-" + strconv.Itoa(i+1)})
		}
		return nil
	}
	services := append(o.serviceCIDRs, netip.Prefix{}, netip.Prefix{})
	cfg.NodeIPAM.Ranges, cfg.ServiceRange, cfg.SecondaryServiceRange = o.podCIDRs, services[0], services[1]
	if !given("listen") && (given("runtime") || member) {
		cfg.Listen = "0.0.0.0:6443"
	}
	if o.runtime != "" && !given("dns") {
		address, err := machineAddress(cfg.Listen, o.podCIDRs[0])
		cfg.DNS = net.JoinHostPort(address.String(), "53")
		return err
	}
	return nil
}
