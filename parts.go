package keelson

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/dns"
	"github.com/keelson-dev/keelson/proxy/userspace"
	"github.com/keelson-dev/keelson/runtime/process"
)

// dnsComponent names the DNS server in Cluster.Health.
const dnsComponent = "DNS server"

// parts are the components that run on top of the API server and know it only as a client.
type parts struct {
	cluster   *Cluster
	proxy     *proxy.Proxy         // nil: left out
	recorder  *controller.Recorder // of the proxy
	dataplane *userspace.Dataplane // nil unless made here
	nodes     []*configuredNode
}

// configuredNode is one of Config.Nodes.
type configuredNode struct {
	cfg  NodeConfig
	node *Node // nil while it is broken
}

// openParts creates the proxy, the DNS server and the nodes. Only a mistake in the Config is an error.
func (c *Cluster) openParts() (*parts, error) {
	p := &parts{cluster: c}
	coreOf(c).Defer(p.close)
	if err := p.makeProxy(); err != nil {
		return nil, err
	}
	if c.cfg.DNS != "" {
		if err := c.newDNS(); err != nil {
			return nil, err
		}
	}
	c.retired = c.findRetired()
	for _, cfg := range c.cfg.Nodes {
		n := &configuredNode{cfg: cfg}
		p.nodes = append(p.nodes, n)
		err := p.open(n)
		if errors.As(err, &configError{}) {
			return nil, fmt.Errorf("node %s: %w", cfg.Name, err)
		}
		coreOf(c).Failures.Report("node "+cfg.Name, err)
	}
	return p, nil
}

// open assembles a node, unless it is open already.
func (p *parts) open(n *configuredNode) error {
	if n.node != nil {
		return nil
	}
	c := p.cluster
	node, err := c.newNode(coreOf(c).Server.Client(nodeUser(n.cfg.Name)), n.cfg)
	if err != nil {
		return err
	}
	if n.cfg.Runtime == nil {
		if err := c.noteConfigured(n.cfg.Name); err != nil {
			return errors.Join(err, node.Close())
		}
	}
	n.node = node
	return nil
}

func (c *Cluster) newDNS() error {
	cfg := dns.Config{Addr: c.cfg.DNS, Upstreams: c.cfg.DNSUpstreams, Logger: c.log.Named("dns")}
	if cfg.Upstreams == nil {
		cfg.ResolvConf = dns.HostResolvConf
	}
	server, err := dns.New(coreOf(c).As("dns"), cfg)
	if err == nil {
		c.dns.Store(server)
	}
	return err
}

// runDNS runs the DNS server once, and replaces it if it fails.
func (c *Cluster) runDNS(ctx context.Context) error {
	if err := c.dns.Load().Run(ctx); err != nil {
		return errors.Join(err, c.newDNS())
	}
	return nil
}

func (p *parts) makeProxy() error {
	c := p.cluster
	if c.cfg.Proxy == nil {
		return nil
	}
	dataplane := c.cfg.Proxy.Dataplane
	if dataplane == nil {
		var err error
		if p.dataplane, err = userspace.New(userspace.Config{Logger: c.log.Named("proxy")}); err != nil {
			return err
		}
		dataplane = p.dataplane
	}
	cfg := c.cfg.proxyConfig()
	cfg.Logger = c.log.Named("proxy")
	if cfg.Metrics == nil {
		cfg.Metrics = coreOf(c).Metrics
	}
	var err error
	p.proxy, p.recorder, err = newProxy(coreOf(c).As("kube-proxy"), dataplane, cfg)
	return err
}

// proxyConfig says which endpoints are on this machine.
func (c *Config) proxyConfig() proxy.Config {
	if c.EmbeddedNetwork {
		return proxy.Config{EveryNode: true, HealthzAddress: c.Proxy.HealthzAddress} // all nodes of the embedded network are this machine
	}
	out := proxy.Config{NodeName: c.Proxy.NodeName, Zone: c.Proxy.Zone, HealthzAddress: c.Proxy.HealthzAddress}
	for _, n := range c.Nodes {
		if out.NodeName == "" || out.NodeName == n.Name {
			out.NodeName, out.Zone = n.Name, cmp.Or(out.Zone, n.Kubelet.Labels[corev1.LabelTopologyZone])
			break
		}
	}
	return out
}

// newProxy makes a proxy that reports in events what it can't serve; the recorder runs beside it.
func newProxy(cl client.Client, dataplane proxy.Dataplane, cfg proxy.Config) (*proxy.Proxy, *controller.Recorder, error) {
	recorder := controller.NewRecorder(cl, "kube-proxy", cfg.NodeName)
	cfg.Report = func(svc *corev1.Service, reason, message string) {
		recorder.Event(svc, corev1.EventTypeWarning, reason, "%s", message)
	}
	p, err := proxy.New(cl, dataplane, cfg)
	return p, recorder, err
}

// start runs the nodes, and the other parts in the group rest. Nodes stop first, so that their last reports are still served.
func (p *parts) start(ctx context.Context, rest *rungroup.Group) {
	c := p.cluster
	supervise := func(g *rungroup.Group, name string, run func(context.Context) error) {
		g.Go(name, func(ctx context.Context) error { coreOf(c).Failures.Supervise(ctx, name, run); return nil })
	}
	if p.proxy != nil {
		supervise(rest, "proxy", p.proxy.Run)
		rest.Go("proxy events", p.recorder.Run)
	}
	if c.cfg.DNS != "" {
		supervise(rest, dnsComponent, c.runDNS)
	}
	nodes := rungroup.New(ctx)
	for _, n := range p.nodes {
		supervise(nodes, "node "+n.cfg.Name, func(ctx context.Context) error { return p.runNode(ctx, n) })
	}
	ending := ctx
	if c.cfg.StopPods {
		ending = context.WithoutCancel(ctx)
	}
	var retiring sync.WaitGroup
	for _, r := range c.retired {
		retiring.Go(func() { r.run(ending) })
	}
	coreOf(c).Defer(func() error {
		err := nodes.Stop()
		if c.cfg.StopPods || c.cfg.DataDir == "" {
			err = errors.Join(err, p.stopPods(context.WithoutCancel(ctx)))
		}
		retiring.Wait()
		return err
	})
}

// runNode runs a node once. A node that fails is closed, so that the next attempt assembles it again.
func (p *parts) runNode(ctx context.Context, n *configuredNode) error {
	if err := p.open(n); err != nil {
		return err
	}
	err := n.node.Run(ctx)
	if ctx.Err() == nil {
		err = errors.Join(err, n.node.Close())
		n.node = nil
	}
	return err
}

// stopPods stops the pods of all nodes concurrently.
func (p *parts) stopPods(ctx context.Context) error {
	errs := make([]error, len(p.nodes))
	var wg sync.WaitGroup
	for i, n := range p.nodes {
		wg.Go(func() {
			if err := p.open(n); err != nil {
				p.cluster.log.Error("cannot stop the pods of a broken node", zap.String("node", n.cfg.Name), zap.Error(err))
			} else if err := n.node.StopPods(ctx); err != nil {
				errs[i] = fmt.Errorf("node %s: stop its pods: %w", n.cfg.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (p *parts) close() error {
	var errs []error
	for _, n := range p.nodes {
		if n.node != nil {
			errs = append(errs, n.node.Close())
		}
	}
	for _, r := range p.cluster.retired {
		errs = append(errs, r.Close())
	}
	if p.dataplane != nil {
		errs = append(errs, p.dataplane.Close())
	}
	return errors.Join(errs...)
}

// configuredFile is in the directory of each node that Config.Nodes gave a process runtime. A node that is left out at a later start has
// pods that nobody else looks for; one that joins by NewNode has no such file, and is waited for.
const configuredFile = "configured"

// retired is a node that Config.Nodes has no more, or has with another runtime: all that is left to do is to end its pods.
type retired struct {
	*Node
	mark string
	done chan struct{} // closed when its directory is free again
}

// noteConfigured says in a node's directory that the node is of Config.Nodes and has a process runtime.
func (c *Cluster) noteConfigured(name string) error {
	if c.cfg.DataDir == "" {
		return nil // nobody comes back to it
	}
	mark := filepath.Join(c.dir, "nodes", name, configuredFile)
	if _, err := os.Stat(mark); err == nil {
		return nil
	}
	return files.ReplacePath(mark, nil, 0o600)
}

// findRetired opens what nodes of earlier starts have left. One that can't be opened is reported and stays.
func (c *Cluster) findRetired() map[string]*retired {
	if c.cfg.DataDir == "" {
		return nil
	}
	stays := make(map[string]bool)
	for _, n := range c.cfg.Nodes {
		stays[n.Name] = n.Runtime == nil
	}
	dirs, err := os.ReadDir(filepath.Join(c.dir, "nodes"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Error("cannot list the nodes of earlier starts; pods of nodes that were removed from Config.Nodes may still run", zap.Error(err))
	}
	out := make(map[string]*retired)
	for _, entry := range dirs {
		name := entry.Name()
		dir := filepath.Join(c.dir, "nodes", name)
		mark := filepath.Join(dir, configuredFile)
		if _, err := os.Stat(mark); err != nil || stays[name] {
			continue
		}
		n := &Node{name: name, log: c.log.Named("node").With(zap.String("node", name))}
		var err error
		if n.own, err = process.New(process.Config{Root: filepath.Join(dir, "runtime"), Logger: n.log}); err == nil {
			n.runtime = n.own
			standard, root, _ := storedLayout(dir) // the kubelet reports a directory that it cannot use
			cfg := kubelet.Config{NodeName: name, Root: root, StandardLayout: standard, Logger: n.log}
			n.kubelet, err = kubelet.New(coreOf(c).Server.Client(nodeUser(name)), n.runtime, cfg)
		}
		if err != nil {
			n.log.Error("cannot open a node that was removed from Config.Nodes; its pods may still run", zap.Error(err))
			_ = n.Close()
			continue
		}
		out[name] = &retired{Node: n, mark: mark, done: make(chan struct{})}
	}
	return out
}

// run ends the pods. What it does not come to, the next start does.
func (r *retired) run(ctx context.Context) {
	defer close(r.done)
	pods, err := r.runtime.ListPodSandbox(ctx, nil)
	if err == nil && len(pods) > 0 {
		r.log.Warn("stopping the pods of a node that was removed from Config.Nodes", zap.Int("pods", len(pods)))
		err = r.StopPods(ctx)
	}
	if err = errors.Join(err, r.Close()); err == nil {
		err = os.Remove(r.mark)
	}
	if err != nil {
		r.log.Error("cannot stop the pods of a node that was removed from Config.Nodes; they may still run", zap.Error(err))
	}
}

// rejoin waits until a node that was in Config.Nodes at an earlier start may be had by NewNode.
func (c *Cluster) rejoin(ctx context.Context, name string) error {
	r := c.retired[name]
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
		if err := os.Remove(r.mark); !errors.Is(err, fs.ErrNotExist) { // its pods could not be ended: they are the new agent's now
			return err
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
