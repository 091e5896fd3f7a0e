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

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/endpointslice"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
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
	// DataDir keeps the cluster's state; it is created with mode 0700. Empty means in memory; then nodes keep what they
	// must in a temporary directory, and pods end with the cluster.
	DataDir string

	// Keys encrypt what the store writes to DataDir: objects, Secrets among them. Nil means a key of this directory's own, in its file
	// keys: then who has the store's files without that file can't read them. To rotate, see store.KeyFile.
	Keys store.Keyring

	// Backups takes backups at regular intervals. The zero value means none.
	Backups BackupSchedule

	// Join makes this a further control plane of a running cluster, with a token from Cluster.MemberToken. The zero value means that it
	// is the first, or has joined before. For nodes, see the function Join.
	Join controlplane.JoinConfig

	// Member is the alternative to Join for control planes whose addresses and certificates you manage yourself. Nil means none.
	Member *MemberConfig

	// Store adjusts the store's settings after the cluster has filled them in, such as HoldVersion, QuotaBytes, MinFreeBytes and
	// RetainBytes. It must leave Dir, Keys and the membership alone, and Restore except in a single control plane without DataDir.
	// Run calls it once. Nil changes nothing.
	Store func(*store.Config)

	// StorageQuota limits the memory that the cluster's data takes, in bytes; beyond it, writes get 507. 0 means about a quarter of the
	// memory limit, or no limit if Store sets QuotaBytes. A negative value means no limit. The smallest value among the voters applies to
	// the whole cluster. See docs/limits.md.
	StorageQuota int64

	// EventTTL is how long an event is kept after its last change, from a second to a year. Events that are older than an hour expire early
	// if they take more than an eighth of the storage quota. Give all members the same value. 0 means an hour.
	EventTTL time.Duration

	// Listen is the host:port of the HTTPS API, port 0 for a free one, such as 0.0.0.0:6443 for machines that join. Empty means no socket: only
	// Client reaches it. Leave it empty in a testing/synctest bubble: with a socket, virtual time does not advance.
	Listen string

	// Listener accepts the connections of the HTTPS API in the place of a socket, and Listen is empty then. With one in memory a cluster with its API
	// runs in a testing/synctest bubble. The cluster closes it.
	Listener net.Listener

	// DialWebhook opens the connections to webhooks, of admission and of conversion. Nil means those of package net.
	DialWebhook func(ctx context.Context, network, address string) (net.Conn, error)

	// MaxRequests is how many requests the HTTPS API serves at once; more wait, fairly, or are told to come back (package
	// apiserver/flow). 0 means 600.
	MaxRequests int

	// MaxConnections is how many connections the HTTPS API has at most. When all are taken, the next takes the place of an idle one.
	// No user can have them all. 0 means half of the files that the process may open.
	MaxConnections int

	// Hosts are further names and addresses that the API's certificate is to be valid for. A node that joins under one of them is not given a
	// certificate to serve with by itself: give each of several control planes the names of all.
	Hosts []string

	// CertificateLifetime is how long the certificates of control planes, nodes, agents and kubeconfigs last; at least 10 s.
	// Generated CAs last ten times as long. All but kubeconfigs renew by themselves, but pods that read the CA only once must
	// restart within two lifetimes. Give all members the same value. 0 means a year.
	CertificateLifetime time.Duration

	// Tokens are bearer tokens that the HTTPS API accepts, with the user that each stands for.
	Tokens map[string]authn.User

	// Authenticators know further users of the HTTPS API: by the tokens of an OpenID provider (package oidc), of a webhook, or however
	// the application likes.
	Authenticators []authn.Authenticator

	// AllowAnonymous lets requests without credentials reach the HTTPS API as system:anonymous, of the group system:unauthenticated, whom the
	// authorizers are asked about. False answers them 401, except for health, version and the ConfigMap kube-public/cluster-info.
	AllowAnonymous bool

	// ServiceAccounts says who makes the tokens of service accounts. Keys nil means that the store keeps them.
	ServiceAccounts serviceaccount.Config

	// Authorizers are asked before the built-in ones, which are what a node may do and RBAC: the first that allows or denies decides. See
	// authz.Func for a function, authz.NewWebhook for a service, and authz.AllowAll to do without. They are not asked about system:masters.
	Authorizers []authz.Authorizer

	// WrapClient makes what carries a user's requests to the HTTPS API of what would: one with faults (controllertest.Faults), in a test. Nil changes
	// nothing.
	WrapClient func(user authn.User, c client.Client) client.Client

	// Audit records who did what, as JSON lines in the form of kube-apiserver's audit log. Nil means that nothing is recorded.
	Audit *audit.Config

	// Parts are the application's kinds, units, agents, controllers and roles, as described at [controlplane.Config].
	Parts app.Parts

	// Kinds are the application's own, beside the built-in ones and those in Parts.
	Kinds []*kind.Kind

	// Manifest is the YAML of objects that are applied at each start, as described at [controlplane.Config]. It may have CRDs and
	// their custom resources. Empty means none.
	Manifest string

	// APIs selects the built-in resources. Nil means all; an empty list means only namespaces, RBAC, events and leases, which are
	// always served. An entry is a resource as kubectl api-resources -o name prints it ("pods", "deployments.apps"), an API
	// group ("batch", or "core" for v1), or "*". A leading "-" removes it from what earlier entries selected. New reports what
	// the selection lacks for its controllers, Nodes, Proxy and DNS.
	//
	// Stored objects of resources that are left out stay in DataDir, and reappear when those are selected again; until then
	// their namespaces cannot be deleted. To leave the kubelet and the proxy out of the binary too, use package controlplane.
	APIs []string

	// BuiltinControllers selects the built-in controllers by name, mostly that of their package: "garbage", "deployment". Nil
	// means "*", which is all whose own resources are served. A leading "-" removes one: {"*", "-cronjob"}. The error for an
	// unknown name lists them all.
	BuiltinControllers []string

	// Agents lists custom kinds whose objects stand for agents on other machines, as Nodes stand for kubelets; see package agent.
	// It requires Listen or Listener, and adds what joining needs to APIs.
	Agents []controlplane.Agents

	// APIServers are other API servers in this program, by the groups and versions that they serve beside this cluster's own. They get requests
	// of the HTTPS API, with the user in the headers that authn.FrontProxy reads. Other programs join by APIService objects.
	APIServers map[schema.GroupVersion]http.Handler

	// Admission are the application's own admission functions, after the built-in ones and before what webhooks and policies say. They are asked
	// about what the cluster itself writes too. One that has to read uses Cluster.Client, with the context that it was given.
	Admission []admission.Plugin

	// APIServer adjusts the API server's configuration after the cluster has filled it in, for settings that this Config has
	// no field for: to drop or reorder admission plugins, replace the authorizers, add health checks, or change cache sizes and
	// the TTL of Events. Run calls it once. Nil changes nothing.
	APIServer func(*apiserver.Config)

	// FrontProxy replaces the credentials with which the cluster identifies itself to the servers behind APIServices. Nil
	// means a certificate from the cluster's own front proxy CA.
	FrontProxy *FrontProxyConfig

	// DeletedPodsStay is how long a pod that is deleted without a grace period is there with its deletionTimestamp before it goes, for controllers that
	// don't notice otherwise; see apiserver.Config.DeletedStay. 0 means that it goes at once.
	DeletedPodsStay time.Duration

	// Without leaves parts out: keelson.Scheduler | keelson.Controllers. 0 means none.
	Without Part

	// Controllers are the application's own: each function registers one or more with the cluster's manager.
	Controllers []func(*controller.Manager) error

	// Stages are the application's own scheduler plugins, after the default ones.
	Stages []scheduler.Plugin

	// Scheduler adjusts the scheduler.
	Scheduler scheduler.Config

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

	// Logger is where all parts report; nil means nowhere.
	Logger *zap.Logger

	// Metrics registers the metrics of the API server, store, controllers, scheduler and proxy while the cluster runs (docs/metrics.md).
	// It may be nil: a cluster that listens serves them at /metrics in any case. Several clusters need a registerer each, or labels.
	Metrics prometheus.Registerer

	// TracerProvider gets OpenTelemetry spans for requests, admission, commits, reconciles and scheduling. Nil means none.
	TracerProvider trace.TracerProvider

	// Self is made to refer to this control plane by New. Nil means none.
	Self *controlplane.Self
}

// FrontProxyConfig holds what kube-apiserver takes from its --proxy-client-* and --requestheader-* flags.
type FrontProxyConfig struct {
	// Certificate is the client certificate for aggregated API servers. Nil means none.
	Certificate *tls.Certificate

	// Authentication is the data of the ConfigMap kube-system/extension-apiserver-authentication, from which those servers
	// learn which CAs and headers to trust.
	Authentication map[string]string
}

// MemberConfig says which of the control planes this one is. Its fields are those of store.Config; what is said there of
// majorities, certificates, and of how members come and go holds here too.
type MemberConfig struct {
	// Name is this member's, which no other has or had. Required.
	Name string

	// Peers are all members, this one among them, with the addresses at which their stores reach each other.
	Peers []store.Peer

	// Join makes a member with an empty DataDir wait until the others have added it, with Cluster.Store.
	Join bool

	// TLS has this member's certificate, valid for Name, and the authorities of all members' certificates. Nil means
	// no TLS between stores, which needs loopback addresses, or AllowPlaintext in Config.Store.
	TLS *tls.Config

	// Listener accepts the other members' stores, and Dial connects to them. Nil means TCP.
	Listener net.Listener
	Dial     func(ctx context.Context, addr string) (net.Conn, error)

	// Disk stands for DataDir in tests.
	Disk *store.MemoryDisk
}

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

// coreConfig returns the configuration of the shared implementation, which validates it. It is no method: see coreOf.
func coreConfig(c *Config) plane.Config {
	cfg := plane.Config{
		DataDir: c.DataDir, Keys: c.Keys, Backups: plane.BackupSchedule(c.Backups), Store: c.Store, APIServer: c.APIServer,
		StorageQuota: c.StorageQuota, EventTTL: c.EventTTL,
		Join: plane.JoinConfig(c.Join), Member: (*plane.MemberConfig)(c.Member),
		Listen: c.Listen, Listener: c.Listener, MaxRequests: c.MaxRequests, MaxConnections: c.MaxConnections,
		Hosts: c.Hosts, CertificateLifetime: c.CertificateLifetime,
		Tokens: c.Tokens, Authenticators: c.Authenticators, Authorizers: c.Authorizers, Admission: c.Admission, Audit: c.Audit,
		Parts: c.Parts,
		Kinds: c.Kinds, Manifest: c.Manifest, APIs: c.APIs, BuiltinControllers: c.BuiltinControllers, Controllers: c.Controllers,
		Scheduler: c.Scheduler, Stages: c.Stages, Logger: c.Logger, Metrics: c.Metrics, TracerProvider: c.TracerProvider,
	}
	for _, a := range c.Agents {
		cfg.Agents = append(cfg.Agents, agents.Config(a))
	}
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
