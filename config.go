package keelson

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	goruntime "runtime"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/endpointslice"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
)

// Part names a part of a cluster that Config.Without leaves out.
type Part uint

// The parts that a cluster has unless it is told otherwise.
const (
	Controllers Part = 1 << iota // the built-in controllers; Config.Controllers run all the same
	Scheduler
	ServiceAccounts // of pods: then a pod may name an account that does not exist, and one that names none gets none. The ServiceAccount objects stay
)

// Config says what a cluster consists of. The zero value is a control plane in memory without a socket or a node.
type Config struct {
	// Config has the settings of the control plane, such as DataDir, Listen, Parts and Logger: see [controlplane.Config]. A literal sets
	// them directly, as in keelson.Config{DataDir: dir}. In a cluster with pods, they differ as follows.
	//
	//   - Without DataDir, nodes keep their files in a temporary directory, and pods end with the cluster.
	//   - Join is for control planes. For nodes, see the function [Join].
	//   - A node that joins under a name in Hosts does not get a serving certificate automatically. Give each member the names of all.
	//   - The built-in authorizers are the node authorizer and RBAC. Admission runs before webhooks and policies.
	//   - Manifest may have CRDs and their custom resources.
	//   - APIs selects from all built-in resources, such as "pods", "deployments.apps" or "batch". Nil means all, and an empty list only
	//     those that are always served. New also reports what Nodes, Proxy and DNS lack. To leave the kubelet and the proxy out of the
	//     binary too, use package controlplane.
	//   - BuiltinControllers has more controllers, mostly named after their packages: "deployment", or {"*", "-cronjob"}.
	//   - The scheduler runs without Scheduler.Workload too, for pods, and has the default plugins for them.
	//   - Metrics also gets the metrics of the proxy.
	controlplane.Config

	// DialWebhook opens the connections to webhooks, of admission and of conversion. Nil means those of package net.
	DialWebhook func(ctx context.Context, network, address string) (net.Conn, error)

	// AllowAnonymous lets requests without credentials reach the HTTPS API as system:anonymous, of the group system:unauthenticated, whom the
	// authorizers are asked about. False answers them 401, except for health, version and the ConfigMap kube-public/cluster-info.
	AllowAnonymous bool

	// ServiceAccounts says who makes the tokens of service accounts. Keys nil means that the store keeps them.
	ServiceAccounts serviceaccount.Config

	// WrapClient wraps the client that handles each user's HTTPS requests, so that a test can inject faults (controllertest.Faults).
	// Nil changes nothing.
	WrapClient func(user authn.User, c client.Client) client.Client

	// APIServers are other API servers in this program, by the groups and versions that they serve beside this cluster's own. They get requests
	// of the HTTPS API, with the user in the headers that authn.FrontProxy reads. Other programs join by APIService objects.
	APIServers map[schema.GroupVersion]http.Handler

	// FrontProxy replaces the credentials with which the cluster identifies itself to the servers behind APIServices. Nil
	// means a certificate from the cluster's own front proxy CA.
	FrontProxy *FrontProxyConfig

	// DeletedPodsStay is how long a pod that is deleted without a grace period is there with its deletionTimestamp before it goes, for controllers that
	// don't notice otherwise; see apiserver.Config.DeletedStay. 0 means that it goes at once.
	DeletedPodsStay time.Duration

	// Without leaves parts out: keelson.Scheduler | keelson.Controllers. 0 means none.
	Without Part

	// NodeLifecycle says when a node that went silent counts as lost, and when its pods are evicted.
	NodeLifecycle nodelifecycle.Config

	// EndpointSlice adjusts how Services learn of their pods.
	EndpointSlice endpointslice.Config

	// PodAutoscaler adjusts how HorizontalPodAutoscalers work. Its Metrics is how they learn of more than processors and memory. Without Kinds
	// and Usage, it has the cluster's kinds and measures its nodes.
	PodAutoscaler podautoscaler.Config

	// NodeIPAM gives each node a range of addresses for its pods. Without Ranges nobody does. See NodeConfig.Network for who uses them.
	NodeIPAM nodeipam.Config

	// Cloud is where the cluster's machines are: its Provider gives Services of type LoadBalancer addresses, and has nodes come and go with their
	// machines. Without Provider there is none.
	Cloud cloud.Config

	// CSIDrivers are storage drivers of the application's own, whose volumes the cluster makes, attaches and removes (package controller/volumedriver). Drivers
	// that are deployed to the cluster with their sidecars need not be here.
	CSIDrivers []CSIDriver

	// EmbeddedNetwork gives pods and Services addresses on this machine's loopback; see the package comment. Nodes with
	// the process runtime and a Proxy without a dataplane imply it.
	EmbeddedNetwork bool

	// ServiceRange is the primary Service CIDR, IPv4 or IPv6. The zero value means the embedded network's CIDR or, without one, the
	// CIDRs that the cluster had before, and 10.96.0.0/16 at first. With Member, set it on every member.
	ServiceRange netip.Prefix

	// SecondaryServiceRange makes the cluster dual-stack: it is a Service CIDR of the other IP family, for Services that ask for it
	// with ipFamilyPolicy or ipFamilies. It can be added to an existing cluster, on every control plane; existing Services keep their
	// addresses. Setting ServiceRange without it makes the cluster single-stack again.
	SecondaryServiceRange netip.Prefix

	// Nodes run in this process with the cluster. More can join while it runs: see Cluster.NewNode, and Join for other machines. A node with the process runtime that
	// is left out at a later start on the same DataDir, or has another name, has its pods ended then; its Node and its pods stay in the
	// API, as those of a machine that was switched off. What a Runtime of your own runs is left alone.
	Nodes []NodeConfig

	// DialNode opens the connections to node agents, which then speak plain HTTP, for the logs of pods and the like. It is for a cluster whose nodes
	// are all played (controllertest.Nodes.Dial), and has no Nodes beside it. Nil means that the cluster finds its nodes by itself.
	DialNode func(ctx context.Context, node *corev1.Node) (net.Conn, error)

	// NetworkPolicy lets every node list and watch all pods, namespaces and NetworkPolicies, which it needs for NodeConfig.NetworkPolicy.
	// One of Nodes with that field implies it.
	NetworkPolicy bool

	// Proxy makes Services reachable from this machine; nil leaves it out.
	Proxy *ProxyConfig

	// DNS is the host:port of a name server for Services and pods, port 0 for a free one. Empty means none. Nodes that join by
	// kubeadm ask it if it has port 53 of an address that they reach, and the tenth cluster IP otherwise.
	DNS string

	// DNSUpstreams are the resolvers for names outside the cluster, as host:port. Nil means those in /etc/resolv.conf,
	// which is read again when it changes. An empty list means that such names are refused.
	DNSUpstreams []string

	// StopPods stops the pods of Nodes, within their grace periods, when Run ends. False leaves them running, for the
	// next Run to adopt; processes go on only if main begins with process.Main(). Without DataDir pods are stopped in any case: nobody could find
	// them again.
	StopPods bool
}

// FrontProxyConfig holds what kube-apiserver takes from its --proxy-client-* and --requestheader-* flags.
type FrontProxyConfig struct {
	// Certificate is the client certificate for aggregated API servers. Nil means none.
	Certificate *tls.Certificate

	// Authentication is the data of the ConfigMap kube-system/extension-apiserver-authentication, from which those servers
	// learn which CAs and headers to trust.
	Authentication map[string]string
}

// MemberConfig is the type of Config.Member.
type MemberConfig = controlplane.MemberConfig

// NodeConfig describes one node: an agent with its runtime, in this process.
type NodeConfig struct {
	// Name is the node's name, a DNS subdomain; required.
	Name string

	// Runtime runs the pods; nil means processes of this machine (package runtime/process).
	Runtime kruntime.Runtime

	// Images tells the process runtime what an image would bring; nil means that containers need a command.
	Images process.Resolver

	// Network connects the node's pods with those of other machines, such as that of package podnetwork; it runs with the node. Nil leaves that to
	// the runtime's own configuration, and to network plugins like flannel.
	Network Network

	// NetworkPolicy enforces NetworkPolicies for the node's pods; see package proxy/networkpolicy. It needs a container runtime, and
	// Config.NetworkPolicy on the control planes. Nil leaves that to a network plugin.
	NetworkPolicy PolicyEnforcer

	// StaticPodPath is a directory of Pod manifests in YAML or JSON, or one such file, which the node runs even while the API server is down. Files whose
	// names begin with a dot are ignored. It replaces Kubelet.StaticPods. Empty means none.
	StaticPodPath string

	// PreferStandardLayout turns on Kubelet.StandardLayout for a new node if it is available. If it is not, as beside another kubelet,
	// the node logs a warning and starts without it.
	PreferStandardLayout bool

	// Kubelet adjusts the agent: labels, taints, capacity, intervals. Its name, directory, authorization and logger are always set for it. In the
	// cluster's process so are port and address; with a Runtime of runtime/cri an address that is given stands, and is that of the machine's default
	// route otherwise. For Join see JoinConfig.Node. With Kubelet.StandardLayout, a Root and a Port that are given stand.
	Kubelet kubelet.Config
}

// Network is a machine's part of the network between pods.
type Network interface {
	// Run keeps the network of a node as the cluster's nodes are, until ctx ends, and returns nil then. c can list nodes.
	Run(ctx context.Context, c client.Client, node string) error
}

// ProxyConfig says how Services are made reachable.
type ProxyConfig struct {
	// Dataplane carries the rules out; nil means userspace listeners on the embedded network. The cluster closes the
	// one that it made itself, and no other.
	Dataplane proxy.Dataplane

	// NodeName and Zone are those of this machine as a node, for local traffic policies and topology hints. Empty means the first of Config.Nodes.
	// All nodes of the embedded network are this machine, and it needs neither.
	NodeName, Zone string

	// HealthzAddress is where the proxy serves /healthz and /livez. Cloud load balancers expect 0.0.0.0:10256. The zero value means nowhere.
	HealthzAddress netip.AddrPort
}

// controlPlane returns the embedded Config, with the defaults and additions of a cluster with pods.
func (c *Config) controlPlane() controlplane.Config {
	cfg := c.Config
	if c.NetworkPolicy {
		cfg.Authorizers = append(slices.Clone(c.Authorizers), authz.Func(authorizeEnforcers))
	}
	if c.APIs == nil {
		cfg.APIs = []string{"*"}
	}
	if c.Without&Controllers != 0 {
		cfg.BuiltinControllers = []string{}
	}
	return cfg
}

var errEmbeddedNetwork = errors.New("the embedded network works on one machine only, so it rules out other control planes: " +
	"give Nodes a Runtime and Proxy a Dataplane, or leave them out")

func (c *Config) complete() error {
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if err := hostnet.CheckAddress(c.DNS); err != nil {
		return fmt.Errorf("keelson: DNS: %w", err)
	}
	if c.DialNode != nil && len(c.Nodes) > 0 {
		return fmt.Errorf("keelson: DialNode: there is one, and %d Nodes, which the cluster reaches by itself: want one of them", len(c.Nodes))
	}
	if c.Without&Controllers != 0 && c.BuiltinControllers != nil {
		return errors.New("keelson: BuiltinControllers: it is set, and Without leaves out all controllers: want one of them")
	}
	if all := Controllers | Scheduler | ServiceAccounts; c.Without&^all != 0 {
		return fmt.Errorf("keelson: Without: %#x has bits that name no part", uint(c.Without))
	}
	if err := c.checkDrivers(); err != nil {
		return err
	}
	if err := c.completeNodes(); err != nil {
		return err
	}
	if c.Proxy != nil && c.Proxy.Dataplane == nil {
		c.EmbeddedNetwork = true
	}
	if c.Member != nil && c.EmbeddedNetwork {
		return fmt.Errorf("keelson: Member: %w", errEmbeddedNetwork)
	}
	if c.EmbeddedNetwork && goruntime.GOOS != "linux" && c.Proxy != nil && c.Proxy.Dataplane == nil {
		return fmt.Errorf("keelson: Proxy: the userspace dataplane needs Linux's whole 127.0.0.0/8, and this is %s; give a Dataplane or leave Proxy nil", goruntime.GOOS)
	}
	if len(c.NodeIPAM.Ranges) > 0 {
		if err := c.NodeIPAM.Validate(); err != nil {
			return fmt.Errorf("keelson: NodeIPAM: %w", err)
		}
	}
	if c.Cloud != (cloud.Config{}) {
		if err := c.Cloud.Validate(); err != nil {
			return fmt.Errorf("keelson: Cloud: %w", err)
		}
	}
	return c.checkServiceRanges()
}

func (c *Config) completeNodes() error {
	names := make(map[string]bool, len(c.Nodes))
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if err := n.validate(); err != nil {
			return fmt.Errorf("keelson: Nodes[%d]: %w", i, err)
		}
		if names[n.Name] {
			return fmt.Errorf("keelson: Nodes[%d]: name %q is given twice", i, n.Name)
		}
		names[n.Name] = true
		c.NetworkPolicy = c.NetworkPolicy || n.NetworkPolicy != nil
		if n.Runtime == nil {
			c.EmbeddedNetwork = true
		}
	}
	return nil
}

func (n *NodeConfig) validate() error {
	if n.Name == "" {
		return errors.New("Name: required")
	}
	if msgs := validation.IsDNS1123Subdomain(n.Name); len(msgs) > 0 {
		return fmt.Errorf("Name: %q: %s", n.Name, msgs[0])
	}
	switch {
	case n.NetworkPolicy != nil && n.Runtime == nil:
		return errors.New("NetworkPolicy: pods of the process runtime share the machine's network and cannot be isolated: set Runtime")
	case n.NetworkPolicy != nil && n.Kubelet.AdmitPod != nil:
		return errors.New("NetworkPolicy: it takes the place of Kubelet.AdmitPod: want one of them")
	}
	return nil
}

// checkServers refuses API servers that are none, or that would take what the cluster serves itself.
func (c *Config) checkServers(own *kind.Set) error {
	for version, handler := range c.APIServers {
		if handler == nil {
			return fmt.Errorf("keelson: APIServers[%s]: nil", version)
		}
		for _, k := range own.All() {
			if k.GroupVersionKind().GroupVersion() == version {
				return fmt.Errorf("keelson: APIServers[%s]: the cluster itself serves this version, with the kind %s", version, k.Name)
			}
		}
	}
	return nil
}
