package controlplane

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// Config describes a control plane. The zero value is one in memory, without a socket, that serves namespaces, RBAC, events
// and leases.
type Config struct {
	// DataDir holds the state; it is created with mode 0700. Empty means in memory.
	DataDir string

	// Keys encrypt the store's files. Nil means a key in the file DataDir/keys. To rotate, see store.KeyFile.
	Keys store.Keyring

	// Backups takes backups at regular intervals. The zero value means none.
	Backups BackupSchedule

	// Join makes this a further control plane of a running cluster. The zero value means that it is the first, or has joined before.
	Join JoinConfig

	// Member is the alternative to Join for control planes whose addresses and certificates you manage yourself. Nil means none.
	Member *MemberConfig

	// Store adjusts the store's settings after the control plane has filled them in, such as HoldVersion, QuotaBytes, MinFreeBytes and
	// RetainBytes. It must leave Dir and the membership alone, and Restore except in a single control plane without DataDir. Run calls it once.
	// Nil changes nothing.
	Store func(*store.Config)

	// APIServer adjusts the API server's settings in the same way, such as HistoryBytes and FormBytes.
	APIServer func(*apiserver.Config)

	// Listen is the host:port of the HTTPS API, with port 0 for a free one. Empty means no socket.
	Listen string

	// Listener accepts the connections of the HTTPS API instead of a socket at Listen. The control plane closes it.
	Listener net.Listener

	// MaxRequests is how many HTTPS requests are served at once; 0 means 600. MaxConnections limits connections; 0 means half
	// of the files that the process may open.
	MaxRequests, MaxConnections int

	// Hosts are additional names and addresses for the serving certificate.
	Hosts []string

	// CertificateLifetime is how long the certificates of control planes, nodes, agents and kubeconfigs last; at least 10 s.
	// Generated CAs last ten times as long. All but kubeconfigs renew by themselves, but pods that read the CA only once must
	// restart within two lifetimes. Give all members the same value. 0 means a year.
	CertificateLifetime time.Duration

	// Tokens are bearer tokens that the HTTPS API accepts, with their users.
	Tokens map[string]authn.User

	// Authenticators identify further users of the HTTPS API.
	Authenticators []authn.Authenticator

	// Authorizers are asked before the built-in ones; the first that allows or denies decides. They are not asked about
	// system:masters.
	Authorizers []authz.Authorizer

	// Audit configures the audit log. Nil means none.
	Audit *audit.Config

	// Kinds are the application's own.
	Kinds []*kind.Kind

	// APIs adds built-in resources to those that are always served, in the form of keelson.Config.APIs. This package has
	// configmaps, secrets, certificatesigningrequests.certificates.k8s.io, endpoints and endpointslices.discovery.k8s.io.
	// Agents implies the first three, and with Member or DataDir all five.
	APIs []string

	// BuiltinControllers selects controllers by name, in the form of keelson.Config.BuiltinControllers. Nil means all whose
	// kinds are served: garbage, namespace, clusterroleaggregation, bootstraptoken and certificate.
	BuiltinControllers []string

	// Admission are the application's admission plugins. They also see the control plane's own writes. One that reads uses
	// ControlPlane.Client with the context that it was given.
	Admission []admission.Plugin

	// Controllers are the application's own: each function registers one or more with the manager.
	Controllers []func(*controller.Manager) error

	// Scheduler configures the scheduler, which runs if Scheduler.Workload is set. Its default plugins cover resources, taints,
	// affinity, ports, topology spread and preemption.
	Scheduler scheduler.Config

	// Stages are the application's scheduler plugins, which run after the default ones.
	Stages []scheduler.Plugin

	// Agents lists the kinds whose objects stand for agents. It requires Listen or Listener.
	Agents []Agents

	// Logger receives the logs of all components. Nil discards them.
	Logger *zap.Logger

	// Metrics registers the metrics of the API server, store, controllers and scheduler while Run runs. It may be nil: a
	// control plane that listens serves them at /metrics in any case.
	Metrics prometheus.Registerer

	// TracerProvider gets OpenTelemetry spans for requests, admission, commits, reconciles and scheduling. Nil means none.
	TracerProvider trace.TracerProvider
}

// Agents describes the agents of one kind, and the units that they run. Package agent is their side, and describes their
// permissions and what happens when one is lost. Kind, Units and Field are required.
type Agents struct {
	// Kind is the cluster-scoped kind of the agents' own objects, and Units is the kind that is bound to them. Both must be
	// in Config.Kinds, with Go types and in their storage versions. If Kind is the scheduler's target, the plugin AgentReady
	// keeps units off agents that send no heartbeats.
	Kind  *kind.Kind
	Units *kind.Kind

	// Field is the JSON path of the string in a unit that names its agent, such as spec.machine. It becomes a field selector.
	// The control plane clears it when that agent is lost or its object does not exist.
	Field string

	// Subresources are added to Units, such as log. GET and POST requests are authorized and then forwarded to the
	// agent.Config.Handler of the unit's agent, over mutual TLS.
	Subresources []string

	// Timeout is how long an agent may be silent before it is lost, in whole seconds. 0 means 40 s.
	Timeout time.Duration

	// Dial opens connections to agents. Nil means TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// MemberConfig identifies one of several control planes. The fields mean what they do in store.Config.
type MemberConfig struct {
	// Name is this member's, which no other has or had. Required.
	Name string

	// Peers are all members, including this one, with the addresses at which their stores reach each other.
	Peers []store.Peer

	// Join makes a member with an empty DataDir wait until the others have added it through ControlPlane.Store.
	Join bool

	// TLS has this member's certificate, valid for Name, and the CAs of all members' certificates. Nil means no TLS between
	// stores, which is for one machine only.
	TLS *tls.Config

	// Listener accepts the other members' stores, and Dial connects to them. Nil means TCP.
	Listener net.Listener
	Dial     func(ctx context.Context, addr string) (net.Conn, error)

	// Disk replaces DataDir in tests.
	Disk *store.MemoryDisk
}

// serves reports whether there is an HTTPS API.
func (c *Config) serves() bool { return c.Listen != "" || c.Listener != nil }

func (c *Config) complete() error {
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if c.CertificateLifetime == 0 {
		c.CertificateLifetime = clusterpki.DefaultLifetime
	}
	if err := hostnet.CheckAddress(c.Listen); err != nil {
		return fmt.Errorf("keelson: Listen: %w", err)
	}
	if i := slices.IndexFunc(c.Controllers, func(add func(*controller.Manager) error) bool { return add == nil }); i >= 0 {
		return fmt.Errorf("keelson: Controllers[%d] is nil", i)
	}
	switch m := c.Member; {
	case c.Listen != "" && c.Listener != nil:
		return fmt.Errorf("keelson: Listener: there is one, and Listen is %q: want one of them", c.Listen)
	case c.CertificateLifetime < 10*time.Second || c.CertificateLifetime > 25*clusterpki.DefaultLifetime:
		return fmt.Errorf("keelson: CertificateLifetime: %s, want between 10 s and 25 years, or 0 for a year", c.CertificateLifetime)
	case c.MaxConnections < 0:
		return fmt.Errorf("keelson: MaxConnections: %d, want how many connections there may be, or 0 for half of the files that the process may open", c.MaxConnections)
	case c.MaxRequests < 0:
		return fmt.Errorf("keelson: MaxRequests: %d, want how many requests are served at once, or 0 for 600", c.MaxRequests)
	case len(c.Agents) > 0 && !c.serves():
		return errors.New("keelson: Agents: agents connect over HTTPS, so set Listen or Listener")
	case m != nil && m.Name == "":
		return errors.New("keelson: Member: Name is empty")
	case m != nil && c.DataDir == "" && m.Disk == nil:
		return errors.New("keelson: Member: DataDir is empty: the Raft log and vote must survive a restart")
	}
	if err := c.checkJoin(); err != nil {
		return fmt.Errorf("keelson: Join: %w", err)
	}
	return errors.Join(c.Backups.check(), c.checkGates())
}

// checkGates refuses what would otherwise fail with the first request that comes to it.
func (c *Config) checkGates() error {
	for token, user := range c.Tokens { // an error tells no token
		if token == "" || user.Name == "" {
			return fmt.Errorf("keelson: Tokens: one has the user %q and %d characters: want a name and a token", user.Name, len(token))
		}
	}
	if i := slices.Index(c.Authenticators, nil); i >= 0 {
		return fmt.Errorf("keelson: Authenticators[%d]: nil", i)
	}
	if i := slices.Index(c.Authorizers, nil); i >= 0 {
		return fmt.Errorf("keelson: Authorizers[%d]: nil", i)
	}
	for i, p := range c.Admission {
		switch {
		case p.Name == "":
			return fmt.Errorf("keelson: Admission[%d]: Name is empty: want what refusals are to call it", i)
		case p.Mutate == nil && p.Validate == nil:
			return fmt.Errorf("keelson: Admission[%d]: %s has neither Mutate nor Validate", i, p.Name)
		}
	}
	return nil
}
