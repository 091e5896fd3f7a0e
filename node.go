package keelson

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/node/kubeletauth"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
)

// Node is a node agent with its runtime and the server through which the API server reaches its containers. Make one
// with Cluster.NewNode, or with Join on another machine, Run it, and Close it.
type Node struct {
	name     string
	kubelet  *kubelet.Kubelet
	runtime  kruntime.Runtime
	own      *process.Runtime // the runtime, if the node made it and so has to close it
	listener net.Listener
	tls      *tls.Config        // nil: the listener is in memory, and nobody else reaches it
	guard    *kubeletauth.Guard // nil if tls is
	log      *zap.Logger
	ran      atomic.Bool

	temporary string // a directory that Close removes; empty when the cluster has one

	identity *nodebootstrap.Identity // of a node that has joined by Join; nil otherwise
	network  Network                 // nil: none
	policies PolicyEnforcer          // nil: none
	proxy    *proxy.Proxy
	recorder *controller.Recorder // of the proxy
	client   client.Client
}

// NewNode makes a node that lives on its own: it talks to the cluster over HTTPS with a certificate of its own if the
// cluster listens, so that it outlives a restart of the control plane, and in the process otherwise. It waits until
// the cluster is ready. The node's directory belongs to the cluster's DataDir; one process at a time may run a node
// of a name. Without a directory of the cluster's the node has a temporary one, which Close removes.
func (c *Cluster) NewNode(ctx context.Context, cfg NodeConfig) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("keelson: NewNode: %w", err)
	}
	if cfg.Runtime == nil && !c.cfg.EmbeddedNetwork {
		return nil, fmt.Errorf("keelson: NewNode: node %s has no Runtime, and the process runtime needs Config.EmbeddedNetwork", cfg.Name)
	}
	if err := c.checkKubelets("NewNode"); err != nil {
		return nil, err
	}
	if cfg.NetworkPolicy != nil && !c.cfg.NetworkPolicy {
		return nil, fmt.Errorf("keelson: NewNode: node %s has a NetworkPolicy enforcer, which needs Config.NetworkPolicy", cfg.Name)
	}
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	c.ensureStorageClass(ctx)
	if err := c.rejoin(ctx, cfg.Name); err != nil {
		return nil, fmt.Errorf("keelson: NewNode %s: %w", cfg.Name, err)
	}
	cl := c.core.Server.Client(nodeUser(cfg.Name))
	if c.cfg.Listen != "" {
		var err error
		if cl, err = c.nodeClient(cfg.Name); err != nil {
			return nil, fmt.Errorf("keelson: NewNode %s: %w", cfg.Name, err)
		}
	}
	n, err := c.newNode(cl, cfg)
	if err != nil {
		return nil, fmt.Errorf("keelson: NewNode %s: %w", cfg.Name, err)
	}
	return n, nil
}

// ensureStorageClass creates the default StorageClass if a controller provisions its volumes.
func (c *Cluster) ensureStorageClass(ctx context.Context) {
	if c.core.Controllers["localvolume"] {
		c.core.Objects.EnsureStorageClass(ctx)
	}
}

func nodeUser(name string) authn.User {
	return authn.User{Name: "system:node:" + name, Groups: []string{authn.GroupNodes, authn.GroupAuthenticated}}
}

// newNode assembles a node: directory, addresses, runtime, agent, server.
func (c *Cluster) newNode(cl client.Client, cfg NodeConfig) (_ *Node, err error) {
	n := &Node{name: cfg.Name, runtime: cfg.Runtime, network: cfg.Network, policies: cfg.NetworkPolicy, client: cl, log: c.log.Named("node").With(zap.String("node", cfg.Name))}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	base := c.dir
	if base == "" { // the cluster itself writes nothing
		if n.temporary, err = os.MkdirTemp("", "keelson-"); err != nil {
			return nil, err
		}
		base = n.temporary
	}
	dir := filepath.Join(base, "nodes", cfg.Name)
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if n.runtime == nil {
		var prefix netip.Prefix
		if c.network != nil { // on Linux
			if prefix, err = c.network.Pods(dir); err != nil {
				return nil, err
			}
		}
		n.own, err = process.New(process.Config{Root: filepath.Join(dir, "runtime"), Addresses: prefix, Images: cfg.Images, Logger: n.log})
		if errors.Is(err, errors.ErrUnsupported) {
			return nil, configError{err}
		}
		if err != nil {
			return nil, err
		}
		n.runtime = n.own
	}
	kcfg := cfg.kubeletConfig()
	kcfg.NodeName, kcfg.Logger = cfg.Name, c.log.Named("node") // it adds the node's name
	c.addDrivers(cfg.Name, &kcfg)
	if err := n.openKubelet(dir, kcfg, cfg.PreferStandardLayout, func(kcfg *kubelet.Config) error { return c.listenNode(n, kcfg) }); err != nil {
		return nil, err
	}
	return n, nil
}

// configError marks a failure of newNode that retrying cannot fix.
type configError struct{ error }

func (e configError) Unwrap() error { return e.error }

// nodeClient returns a node's HTTPS client, with a certificate that is renewed.
func (c *Cluster) nodeClient(name string) (client.Client, error) {
	cr := c.core.Credentials
	cert, err := cr.Renewed(nodeUser(name).Name, authn.GroupNodes)
	if err != nil {
		return nil, err
	}
	return https.New(https.Config{Server: c.URL(), RootCAs: cr.Pool, Certificate: cert.Certificate, UserAgent: "keelson-node"})
}

// listenNode opens the agent's server: on loopback with TLS, or in memory when the cluster opens no socket.
func (c *Cluster) listenNode(n *Node, kcfg *kubelet.Config) error {
	kcfg.Address = nodeAddress(n.runtime, kcfg.Address)
	if c.cfg.Listen == "" {
		if kcfg.StandardLayout {
			kcfg.Port = 0 // nothing listens there
		}
		l := memnet.Listen(n.name)
		n.listener = l
		c.kubelets.add(n.name, l)
		return nil
	}
	var err error
	if n.tls, err = c.core.Credentials.KubeletServerTLS(n.name, kcfg.Address); err != nil {
		return err
	}
	if n.own != nil { // its pods are processes of this machine, and a Service is no way without a Proxy
		kcfg.APIServer = c.core.Advertised(c.cfg.EmbeddedNetwork)
	}
	if kcfg.StandardLayout {
		n.listener, err = listenStandard(kcfg)
	} else {
		if kcfg.Port != 0 {
			n.log.Warn("Kubelet.Port is ignored without Kubelet.StandardLayout, except by Join")
		}
		n.listener, err = net.Listen("tcp", net.JoinHostPort(kcfg.Address, "0"))
	}
	if err != nil {
		return err
	}
	kcfg.Port = int32(n.listener.Addr().(*net.TCPAddr).Port)
	kcfg.Authorize = nil // the guard decides
	reviews := n.client
	if _, remote := reviews.(*https.Client); !remote {
		if reviews, err = kubeletauth.InProcess(c.core.Server.HandlerFor(nodeUser(n.name))); err != nil {
			return err
		}
	}
	n.guard, err = kubeletauth.New(n.name, reviews, kubeletauth.Direct{URL: c.URL}, c.core.Credentials.Pool, n.log)
	return err
}

// nodeAddress is where a node is found, and pods that use its network. Processes of this machine share its loopback, as fakes do. For containers
// that is another place each: they reach the node at the address that was configured or that of its way out.
func nodeAddress(rt kruntime.Runtime, configured string) string {
	const loopback = "127.0.0.1"
	if _, containers := rt.(kruntime.MachineOwner); !containers {
		return loopback
	}
	if configured != "" {
		return configured
	}
	if ip := hostnet.IP(); ip.IsValid() {
		return ip.String()
	}
	return loopback // a machine without a way out
}

// Name is the node's name.
func (n *Node) Name() string { return n.name }

// Runtime is what runs the node's pods.
func (n *Node) Runtime() kruntime.Runtime { return n.runtime }

// Run runs the agent and its server until ctx ends. The node's pods stay. It returns nil then, or the error of the
// part that failed first. A second call gets ErrAlreadyRun and disturbs nothing.
func (n *Node) Run(ctx context.Context) error {
	if n.ran.Swap(true) {
		return ErrAlreadyRun
	}
	g := rungroup.New(ctx)
	server := &http.Server{Handler: n.kubelet.Handler(), ReadHeaderTimeout: 10 * time.Second, ErrorLog: zap.NewStdLog(n.log.Named("http"))}
	listener := n.listener
	if n.tls != nil {
		listener, server.Handler = tls.NewListener(listener, n.tls), n.guard.Wrap(server.Handler)
	}
	g.Go("agent", n.kubelet.Run)
	g.Go("agent server", func(ctx context.Context) error {
		return rungroup.Serve(ctx, server, listener, time.Second)
	})
	if n.network != nil {
		g.Go("pod network", func(ctx context.Context) error { return n.network.Run(ctx, n.client, n.name) })
	}
	if n.policies != nil {
		g.Go("NetworkPolicies", func(ctx context.Context) error { return n.policies.Run(ctx, n.client, n.name) })
	}
	if n.proxy != nil {
		g.Go("proxy", n.proxy.Run)
		g.Go("proxy events", n.recorder.Run)
	}
	if n.identity != nil {
		g.Go("node identity", n.identity.Run)
		g.Go("tunnel", func(ctx context.Context) error { return n.identity.ServeTunnel(ctx, server.Handler, nil) })
	}
	return g.Wait()
}

// StopPods stops all pods of the node, each within its grace period, and removes them from the runtime. Call it after Run
// has returned. It makes no API request: the Pod objects stay, and the next kubelet restarts their containers as their
// restart policy allows, so a pod with restartPolicy Never fails. A pod that cannot be stopped gracefully is killed,
// which is an error only if that fails too; the others do not wait for it.
func (n *Node) StopPods(ctx context.Context) error {
	disorder := n.kubelet.StopPods(ctx)
	sandboxes, err := n.kubelet.Sandboxes(ctx)
	if err != nil {
		return errors.Join(disorder, err)
	}
	errs := make([]error, len(sandboxes))
	var wg sync.WaitGroup
	for i, s := range sandboxes {
		wg.Go(func() { errs[i] = n.runtime.RemovePodSandbox(ctx, s.Id) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return errors.Join(disorder, err)
	}
	if disorder != nil {
		n.log.Warn("pods were ended by force", zap.Error(disorder))
	}
	return nil
}

// Close releases what the node holds. Its pods stay, except those that the process runtime had to supervise in this
// process.
func (n *Node) Close() error {
	var errs []error
	if n.listener != nil {
		if err := n.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	if n.own != nil {
		errs = append(errs, n.own.Close(context.Background()))
	}
	if n.identity != nil {
		errs = append(errs, n.identity.Close())
	}
	if n.temporary != "" {
		errs = append(errs, files.RemoveAll(n.temporary))
	}
	return errors.Join(errs...)
}

// kubeletListeners are the in-memory listeners of kubelets, for a cluster that opens no socket.
type kubeletListeners struct {
	mu        sync.Mutex
	listeners map[string]*memnet.Listener
}

func (a *kubeletListeners) add(node string, l *memnet.Listener) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listeners[node] = l
}

func (a *kubeletListeners) dial(ctx context.Context, node *corev1.Node) (net.Conn, error) {
	a.mu.Lock()
	l, ok := a.listeners[node.Name]
	a.mu.Unlock()
	if !ok {
		return nil, fmt.Errorf("node %s has no agent in this process", node.Name)
	}
	return l.Dial(ctx)
}
