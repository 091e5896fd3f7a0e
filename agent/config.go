package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Config describes an agent and the control plane that it joins. Servers, DataDir, Kind and Object are required. So is
// either a credential in Token, or CAHash and, for the first join, a token. Package cli fills it in from the application's parts and flags.
// Without cli, call app.Parts.FillAgent, which sets Kind and Runners.
type Config struct {
	// Servers are the URLs of one or more control planes, such as https://10.0.0.1:6443. The agent discovers the others.
	Servers []string

	// CAHash is the hash of the control plane's CA, from its CAHash method. It must be empty with a credential.
	CAHash string

	// Token is a credential from controlplane.AgentCredential, or a token from the control plane's AgentToken method. It is used only while
	// DataDir holds no valid certificate. It may list several credentials, separated by commas, while the cluster's secret is replaced.
	Token string

	// DataDir holds the agent's certificates, in the subdirectory pki. It is created with mode 0700. The file agent.lock in it
	// is locked from Join until Run returns or Close is called. The directory also holds the machine's ID, so it must not be part of a
	// machine image.
	DataDir string

	// Kind is the cluster-scoped kind of the agent's own object.
	Kind *kind.Kind

	// Object is the agent's own object, whose name is the agent's. Run creates it unless it exists; from then on its labels
	// and spec are the administrator's. Its status is applied at every start: fields and map entries that an earlier start
	// reported and this one does not are removed, and those that others have written stay.
	Object kind.Instance

	// Runners run the units that are bound to the agent: one [Runner] for each kind of units. app.Parts.FillAgent adds those of
	// the parts. The agent gets no units of the kinds that it lacks. Their state and logs are in the subdirectory units of DataDir.
	Runners []AnyRunner

	// DrainTimeout is how long the Runners' units may keep running after Run's context is canceled. The agent takes no new ones
	// meanwhile, and does not wait for those that always restart or belong to a [Set] with PerAgent. 0 stops them at once.
	DrainTimeout time.Duration

	// MinFreeBytes is the free space in DataDir below which the Runners take no new units. 0 means 64 MiB, or half of the file system if
	// that is less. With a negative value, they take units until writes fail. Unused entries of [Task.Cache] are evicted first.
	MinFreeBytes int64

	// MaxTotalLogBytes limits the logs of all units together. The agent discards those of ended units first, and then the oldest output
	// of the largest ones. 0 means 1 GiB, or twice the largest Runner.MaxLogBytes if that is more.
	MaxTotalLogBytes int64

	// PortRange is the range of port numbers for units, such as 20000-29999, which is the default. Agents that share a machine need
	// separate ranges. Numbers in the kernel's ephemeral range are used last.
	PortRange string

	// AdvertiseIP is the IP address in the addresses of units. Task.Listen listens there, or on all interfaces if the machine does not
	// have it, as behind NAT. Empty means the address from which this machine reaches the first of Servers.
	AdvertiseIP string

	// Ephemeral makes the agent leave when Run's context is canceled. The control plane deletes its object when it leaves or is lost.
	Ephemeral bool

	// Handler serves the subresources that the control plane forwards, at /SUBRESOURCE/NAMESPACE/NAME (without NAMESPACE for
	// cluster-scoped units). Only the control plane can call it. Nil means none but those of Runners.
	Handler http.Handler

	// Listen is the host:port of Handler's server. Empty means a free port. If the host is empty or a wildcard, the
	// control plane is told the address from which this machine reaches the first of Servers.
	Listen string

	// Listener accepts Handler's connections instead of a socket at Listen. Its address must be an IP address and a port.
	// The agent closes it.
	Listener net.Listener

	// Dial opens connections to control planes. Nil means TCP, through HTTPS_PROXY if that is set. With Dial and Listener in
	// memory, an agent runs in a testing/synctest bubble.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// PingInterval is how long the connection to the control plane may be silent before the agent pings it, so that NATs and firewalls
	// keep it. 0 means 12 s, and a longer one saves traffic. It is limited to 30% of Agents.Timeout, or to 3.6 s if that is more.
	// TCP keep-alives follow it, unless Dial is set.
	PingInterval time.Duration

	// Logger receives the agent's logs. Nil discards them, except that the standard logger prints a lasting failure of a watch once.
	// logging.FromContext returns it to the functions of Runners.
	Logger *zap.Logger

	// Metrics registers the metrics of the agent and its containers while Run runs, without those of the process. It may be nil: the API
	// and [Agent.MetricsHandler] serve them in any case. Several agents need a registerer each, or labels.
	Metrics prometheus.Registerer

	// TracerProvider gets OpenTelemetry spans for the calls of Runner.Prepare and Runner.Run, which are in their contexts. They continue
	// the trace of the write that created or changed the unit. Nil means none.
	TracerProvider trace.TracerProvider

	// TenantLabel is the unit label whose value names the tenant in the agent's metrics. For a unit without it, the tenant is the
	// namespace.
	TenantLabel string
}

func (c *Config) complete() error {
	switch {
	case c.DataDir == "":
		return errors.New("DataDir: required, to keep the agent's identity")
	case c.Kind == nil:
		return errors.New("Kind: required")
	case c.Kind.Namespaced:
		return fmt.Errorf("Kind: %s is namespaced, want a cluster-scoped kind: see kind.Type.ClusterScoped", c.Kind)
	case reflect.TypeOf(c.Object) != c.Kind.GoType() || reflect.ValueOf(c.Object).IsNil():
		return fmt.Errorf("Object: got %T, want a %s that is not nil", c.Object, c.Kind.GoType())
	case c.DrainTimeout < 0:
		return fmt.Errorf("DrainTimeout: %s, want how long units may take to end, or 0", c.DrainTimeout)
	case c.DrainTimeout > 0 && len(c.Runners) == 0:
		return errors.New("Runners: required with DrainTimeout")
	case c.PingInterval != 0 && c.PingInterval < time.Second:
		return fmt.Errorf("PingInterval: %s, want at least 1s, or 0 for 12s", c.PingInterval)
	case c.MaxTotalLogBytes < 0:
		return fmt.Errorf("MaxTotalLogBytes: %d, want a number of bytes, or 0 for 1 GiB", c.MaxTotalLogBytes)
	case (c.MinFreeBytes != 0 || c.MaxTotalLogBytes != 0) && len(c.Runners) == 0:
		return errors.New("Runners: required with MinFreeBytes or MaxTotalLogBytes")
	case c.TenantLabel != "" && len(validation.IsQualifiedName(c.TenantLabel)) > 0:
		return fmt.Errorf("TenantLabel: %q, want the key of a label, such as example.com/tenant", c.TenantLabel)
	case c.Listen != "" && c.Listener != nil:
		return fmt.Errorf("Listener and Listen (%q) are both set: set only one of them", c.Listen)
	case c.Handler == nil && (c.Listen != "" || c.Listener != nil):
		return errors.New("Handler: required with Listen or Listener; Runners need neither")
	}
	if err := c.id().Validate(); err != nil {
		return fmt.Errorf("Object: %w", err)
	}
	if reserved := agentapi.Reserved(c.Object.GetLabels()); len(reserved) > 0 {
		return fmt.Errorf("Object: the labels %s are reserved: only a token, an approval or an administrator sets them", reserved)
	}
	c.Object = c.Kind.Copy(c.Object)
	if c.Ephemeral {
		c.Object.SetLabels(labels.Merge(c.Object.GetLabels(), labels.Set{agentapi.EphemeralLabel: "true"}))
	}
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	return nil
}

// id returns the agent's identity, without its instance.
func (c *Config) id() agentapi.ID {
	return agentapi.ID{Resource: c.Kind.String(), Name: c.Object.GetName()}
}
