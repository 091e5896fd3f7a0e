package main

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/controlplane"
)

// passphraseVariable holds the passphrase of backups. A flag would show it to every user of the machine.
const passphraseVariable = "KEELSON_BACKUP_PASSPHRASE"

type options struct {
	dataDir, listen, kubeconfig, dns string
	nodes                            int
	keepPods, machines, verbose      bool
	networkPolicy, shared            bool
	standard, preferStandard         bool

	dashboard              string
	serviceCIDRs, podCIDRs []netip.Prefix
	healthz                netip.AddrPort
	healthzGiven           bool

	runtime, cni string
	join         controlplane.JoinConfig
	backups      keelson.BackupSchedule
	restore      string
	recover      bool
	passphrase   string
}

func parse(args []string) (options, error) {
	o := options{passphrase: os.Getenv(passphraseVariable)}
	f := flag.NewFlagSet("orchestrator", flag.ContinueOnError)
	f.StringVar(&o.dataDir, "data-dir", "", "directory that keeps the cluster; without it everything is in memory")
	f.StringVar(&o.listen, "listen", "127.0.0.1:6443", "address of the HTTPS API, with port 0 for a free one; 0.0.0.0:6443 by default with --runtime or --join")
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "file to write the administrator's kubeconfig to, and to keep current after a renewal, revocation or CA rotation")
	f.StringVar(&o.dns, "dns", "127.0.0.1:0", "address of the DNS server for Services, or empty for none; this machine's port 53 by default with --runtime")
	f.StringVar(&o.dashboard, "dashboard", "", "address at which to serve the read-only web dashboard, such as 127.0.0.1:8080")
	f.IntVar(&o.nodes, "nodes", 1, "how many nodes with process pods run here")
	f.BoolVar(&o.keepPods, "keep-pods", false, "leave pods running when stopped, for the next start to adopt")
	f.BoolVar(&o.machines, "machines", false, "let other machines join as nodes and control planes, and run no process pods; needs --listen at an address that they reach")
	f.StringVar(&o.runtime, "runtime", "", "socket of a container runtime, such as /run/containerd/containerd.sock: this machine runs containers; needs root")
	f.StringVar(&o.cni, "cni", "/etc/cni/net.d", "directory of the runtime's CNI configurations, with --runtime")
	f.BoolVar(&o.shared, "shared", false,
		"with --runtime, neither delete images nor evict pods under pressure, because other software shares the machine")
	f.BoolVar(&o.standard, "standard-layout", false,
		"with --runtime, use port 10250, /var/lib/kubelet and /var/log/pods; an existing node keeps its layout (default: with --data-dir, if available)")
	f.BoolVar(&o.networkPolicy, "network-policy", false, "enforce NetworkPolicies here with --runtime, and let other nodes do so")
	f.Func("service-cidr", "CIDR of Services, or one of each IP family separated by a comma (default: as before, or 10.96.0.0/16)", cidrs(&o.serviceCIDRs))
	f.Func("pod-cidr", "CIDR of pods, or one of each IP family separated by a comma; repeat it at every start (default 10.244.0.0/16)", cidrs(&o.podCIDRs))
	f.TextVar(&o.healthz, "healthz", netip.MustParseAddrPort("0.0.0.0:10256"), "with --runtime, the address of the health check for load balancers, or empty for none")
	f.Func("join", "URLs of control planes, separated by commas: become one of them; implies --machines", func(urls string) error {
		o.join.Servers = strings.Split(urls, ",")
		return nil
	})
	f.StringVar(&o.join.CAHash, "ca-hash", "", "hash of the cluster's CA, with --join")
	f.StringVar(&o.join.Token, "token", "", "token for control planes, with --join; only the first start needs it; KEELSON_TOKEN keeps it out of the process list")
	f.StringVar(&o.join.Name, "name", "", "this control plane's name, with --join")
	f.StringVar(&o.backups.Dir, "backup-dir", "", "directory for regular backups, which are encrypted if "+passphraseVariable+" is set")
	f.DurationVar(&o.backups.Every, "backup-every", 0, "time between backups (default 12h)")
	f.IntVar(&o.backups.Keep, "backup-keep", 0, "how many backups to keep (default 5)")
	f.StringVar(&o.restore, "restore", "", "backup to restore into an empty --data-dir before starting; its passphrase is read from "+passphraseVariable)
	f.BoolVar(&o.recover, "recover", false,
		"make --data-dir, of a member that has lost its quorum or copied from elsewhere, a cluster of its own, and exit")
	f.BoolVar(&o.verbose, "v", false, "verbose logging")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q", f.Arg(0))
	}
	given := map[string]bool{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if err := o.check(given); err != nil {
		return o, err
	}
	return o, o.complete(given)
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

func (o *options) check(given map[string]bool) error {
	for _, pair := range [][2]string{
		{"ca-hash", "join"}, {"token", "join"}, {"name", "join"}, {"join", "data-dir"}, {"restore", "data-dir"},
		{"recover", "data-dir"},
		{"backup-every", "backup-dir"}, {"backup-keep", "backup-dir"}, {"cni", "runtime"}, {"shared", "runtime"}, {"standard-layout", "runtime"}, {"healthz", "runtime"},
	} {
		if given[pair[0]] && !given[pair[1]] {
			return fmt.Errorf("--%s needs --%s", pair[0], pair[1])
		}
	}
	switch {
	case o.nodes < 0 || o.nodes > 100:
		return fmt.Errorf("--nodes %d: want 0 to 100", o.nodes)
	case given["nodes"] && o.nodes > 0 && (given["runtime"] || given["join"]):
		return errors.New("--nodes runs process pods, which cannot be combined with --runtime or --join")
	case o.keepPods && o.dataDir == "":
		return errors.New("--keep-pods needs --data-dir: without it nothing could find the pods again")
	case given["restore"] && o.recover:
		return errors.New("--restore reads a backup, and --recover keeps what --data-dir holds: choose one")
	case given["restore"] && given["join"]:
		return errors.New("--restore starts a cluster, and --join enters one: restore one control plane, and let the others join it")
	case o.networkPolicy && !given["runtime"] && !o.machines && !given["join"]:
		return errors.New("--network-policy needs --runtime or --machines: process pods cannot be isolated")
	}
	if _, _, err := net.SplitHostPort(o.listen); err != nil {
		return fmt.Errorf("--listen %q: want host:port: %w", o.listen, err)
	}
	return nil
}

// complete sets the defaults that depend on other flags.
func (o *options) complete(given map[string]bool) error {
	_, err := os.Stat(filepath.Join(o.dataDir, "member.json"))
	member := given["join"] || o.dataDir != "" && err == nil // so that a restart needs no flags for it
	o.machines, o.healthzGiven = o.machines || member, given["healthz"]
	o.preferStandard = !given["standard-layout"] && o.dataDir != "" // a temporary cluster leaves nothing behind
	if (given["service-cidr"] || given["pod-cidr"]) && !o.machines && o.runtime == "" {
		return errors.New("--service-cidr and --pod-cidr need --runtime or --machines: process pods and their Services use loopback addresses")
	}
	if !given["pod-cidr"] {
		o.podCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	}
	for _, services := range o.serviceCIDRs {
		if !slices.ContainsFunc(o.podCIDRs, func(pods netip.Prefix) bool { return pods.Addr().Is4() == services.Addr().Is4() }) {
			return fmt.Errorf("--service-cidr %s needs a --pod-cidr of its IP family", services)
		}
	}
	if o.podCIDRs[0].Addr().Is6() && !given["service-cidr"] {
		return errors.New("an IPv6 --pod-cidr in first place needs --service-cidr, such as fd00:96::/112")
	}
	if given["join"] && !given["token"] {
		o.join.Token = os.Getenv("KEELSON_TOKEN")
	}
	if !given["listen"] && (given["runtime"] || member) {
		o.listen = "0.0.0.0:6443"
	}
	if o.backups.Dir != "" {
		o.backups.Passphrase = o.passphrase
	}
	if o.runtime != "" && !given["dns"] {
		address, err := machineAddress(o.listen, o.podCIDRs[0])
		o.dns = net.JoinHostPort(address.String(), "53")
		return err
	}
	return nil
}
