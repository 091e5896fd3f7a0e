package podnetwork

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Config configures a [Network]. CNIDir is required.
type Config struct {
	// CNIDir is the container runtime's CNI configuration directory, usually /etc/cni/net.d. This package owns the files
	// 10-keelson.conflist and .keelson.lock in it.
	CNIDir string

	// Logger receives reports of failures. Nil disables logging.
	Logger *zap.Logger
}

// file is the name of the CNI configuration.
const file = "10-keelson.conflist"

// lookEvery is how often the kernel's state is resynced, in case another process has changed it.
const lookEvery = time.Minute

// kernel applies plans.
type kernel interface {
	// prepare lets the machine forward the pods' traffic. It runs before the first pod, whose bridge plugin would turn forwarding on less
	// carefully.
	prepare(p plan) error

	apply(ctx context.Context, p plan) error
	remove(ctx context.Context) error

	// mtu returns the MTU of the interface that has an address, or 0 if none has.
	mtu(address netip.Addr) int

	// firewalls returns the names of firewall chains that may drop the pods' traffic, and that prepare cannot open.
	firewalls(ctx context.Context) []string

	// gateways returns the bridge's addresses, and removeGateway removes one.
	gateways() ([]netip.Prefix, error)
	removeGateway(gateway netip.Prefix) error

	// announce tells the node and its pods the MAC address of each new pod, until ctx is done or a fatal error occurs. It passes other
	// errors to warn.
	announce(ctx context.Context, warn func(error)) error
}

// Network manages one node's part of the pod network. Only one call to Run may be active at a time.
type Network struct {
	cfg    Config
	kernel kernel
}

// New validates cfg and checks that the machine meets the requirements. It does not change the machine's network.
func New(cfg Config) (*Network, error) {
	if info, err := os.Stat(cfg.CNIDir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("podnetwork: Config.CNIDir: %q, want the directory where the container runtime looks for CNI configurations, such as /etc/cni/net.d", cfg.CNIDir)
	}
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	k, err := newKernel()
	if err != nil {
		return nil, fmt.Errorf("podnetwork: %w", err)
	}
	return &Network{cfg, k}, nil
}

// Run keeps the named node's routes, rules and CNI configuration in sync with the cluster's Nodes. It returns nil when
// ctx is done, and an error at once if another node uses CNIDir. The client needs permission to list and watch Nodes,
// and to list and delete the node's pods.
func (n *Network) Run(ctx context.Context, c client.Client, node string) error {
	unlock, err := lockDir(n.cfg.CNIDir)
	if err != nil {
		return err
	}
	defer unlock()
	nodes := controller.NewInformer(c, kind.Node, controller.InformerConfig{Logger: n.cfg.Logger})
	wake := make(chan struct{}, 1)
	nodes.OnChange(func(_, _ *corev1.Node) { rungroup.Notify(wake) })
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = nodes.Run(ctx) }) // it retries errors, and returns when ctx is done
	running.Go(func() { n.announce(ctx) })
	if err := nodes.Wait(ctx); err != nil {
		return nil // ctx is done
	}
	if chains := n.kernel.firewalls(ctx); len(chains) > 0 {
		n.cfg.Logger.Warn("a firewall may drop the pods' traffic: let it forward packets from and to the interface "+Bridge, zap.Strings("chains", chains))
	}
	var done plan
	var at time.Time
	for {
		p := planFor(node, nodes.List())
		if !p.equal(done) || time.Since(at) >= lookEvery {
			if err := errors.Join(n.kernel.prepare(p), n.configure(p), n.kernel.apply(ctx, p), n.retire(ctx, c, node, p)); err != nil && ctx.Err() == nil {
				n.cfg.Logger.Warn("the pod network is incomplete: pods may not reach other pods or Services", zap.Error(err))
			}
			if len(p.unrouted) > 0 && !slices.Equal(p.unrouted, done.unrouted) {
				n.cfg.Logger.Warn("other nodes cannot reach a pod CIDR: give this node an address of its IP family (kubelet.Config.Address or SecondaryAddress)",
					zap.Stringers("cidrs", p.unrouted))
			}
			done, at = p, time.Now()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-time.After(lookEvery):
		}
	}
}

// announce keeps the kernel's announce running until ctx ends.
func (n *Network) announce(ctx context.Context) {
	warn := func(err error) {
		n.cfg.Logger.Warn("a pod that reuses an IP address may be unreachable at first", zap.Error(err))
	}
	for ctx.Err() == nil {
		if err := n.kernel.announce(ctx, warn); ctx.Err() == nil {
			warn(err)
		}
		rungroup.Sleep(ctx, lookEvery)
	}
}

// retire gives up pod CIDRs that the node had before it was registered again. The bridge plugin starts no pod while the bridge has an
// address of another CIDR. Pods that still run in the old one are deleted, since other nodes can no longer reach them.
func (n *Network) retire(ctx context.Context, c client.Client, node string, p plan) error {
	if len(p.own) == 0 {
		return nil
	}
	gateways, err := n.kernel.gateways()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookEvery)
	defer cancel()
	for _, gateway := range gateways {
		if slices.Contains(p.own, gateway.Masked()) {
			continue
		}
		n.cfg.Logger.Warn("the node's pod CIDR has changed, deleting the pods of the old one", zap.Stringer("old", gateway.Masked()))
		if err := deletePodsIn(ctx, client.For(c, kind.Pod), node, gateway.Masked()); err != nil {
			return fmt.Errorf("delete the pods in %s: %w", gateway.Masked(), err)
		}
		if err := n.kernel.removeGateway(gateway); err != nil {
			return err
		}
	}
	return nil
}

func deletePodsIn(ctx context.Context, pods client.Typed[*corev1.Pod], node string, cidr netip.Prefix) error {
	page, err := pods.List(ctx, client.Fields(fields.OneTermEqualSelector("spec.nodeName", node)))
	errs := []error{err}
	for _, pod := range page.Items {
		inside := slices.ContainsFunc(pod.Status.PodIPs, func(ip corev1.PodIP) bool {
			addr, err := netip.ParseAddr(ip.IP)
			return err == nil && cidr.Contains(addr)
		})
		if inside && !pod.Spec.HostNetwork && !controller.PodEnded(pod) {
			errs = append(errs, client.IgnoreNotFound(pods.Delete(ctx, pod.Namespace, pod.Name, client.IfUID(pod.UID))))
		}
	}
	return errors.Join(errs...)
}

// configure writes the node's pod CIDRs to the CNI configuration, as soon as it has any. The file is replaced atomically.
func (n *Network) configure(p plan) error {
	if len(p.own) == 0 {
		return nil
	}
	path, data := filepath.Join(n.cfg.CNIDir, file), cni(p.own, n.kernel.mtu(p.address))
	if old, err := os.ReadFile(path); err == nil && string(old) == string(data) {
		return nil
	}
	return files.ReplacePath(path, data, 0o644)
}

// Remove deletes the routes, the rules and the CNI configuration. Running pods lose connectivity beyond their own node.
func (n *Network) Remove(ctx context.Context) error {
	err := os.Remove(filepath.Join(n.cfg.CNIDir, file))
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, n.kernel.remove(ctx))
}
