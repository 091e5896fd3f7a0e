package plane

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"reflect"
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
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// Config has the fields of controlplane.Config, which documents them. That type cannot be named here, since its package imports this one.
type Config struct {
	DataDir                     string
	Keys                        store.Keyring
	Backups                     BackupSchedule
	Join                        JoinConfig
	Member                      *MemberConfig
	Store                       func(*store.Config)
	StorageQuota                int64
	EventTTL                    time.Duration
	APIServer                   func(*apiserver.Config)
	Listen                      string
	Listener                    net.Listener
	MaxRequests, MaxConnections int
	Hosts                       []string
	CertificateLifetime         time.Duration
	Tokens                      map[string]authn.User
	Authenticators              []authn.Authenticator
	Authorizers                 []authz.Authorizer
	Audit                       *audit.Config
	Parts                       app.Parts
	Kinds                       []*kind.Kind
	Manifest                    string
	APIs                        []string
	BuiltinControllers          []string
	Admission                   []admission.Plugin
	Controllers                 []func(*controller.Manager) error
	Scheduler                   scheduler.Config
	Stages                      []scheduler.Plugin
	Agents                      []agents.Config
	Logger                      *zap.Logger
	Metrics                     prometheus.Registerer
	TracerProvider              trace.TracerProvider
	Self                        *Self
}

// ConfigOf converts a controlplane.Config, by the names of its fields. A conversion in Go cannot do that, because some fields have public
// types with their own documentation and methods, such as Agents. It panics if a field is missing here, whatever its value.
func ConfigOf(public any) Config {
	var cfg Config
	for field, from := range reflect.ValueOf(public).Fields() {
		to := reflect.ValueOf(&cfg).Elem().FieldByName(field.Name)
		if !to.IsValid() {
			panic("plane.Config lacks the field " + field.Name)
		}
		if from.CanConvert(to.Type()) {
			to.Set(from.Convert(to.Type()))
			continue
		}
		// Go converts a slice of such a type only element by element.
		for i := range from.Len() {
			to.Set(reflect.Append(to, from.Index(i).Convert(to.Type().Elem())))
		}
	}
	return cfg
}

// MemberConfig has the fields of controlplane.MemberConfig.
type MemberConfig struct {
	Name     string
	Peers    []store.Peer
	Join     bool
	TLS      *tls.Config
	Listener net.Listener
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	Disk     *store.MemoryDisk
}

// serves reports whether there is an HTTPS API.
func (c *Config) serves() bool { return c.Listen != "" || c.Listener != nil }

func (c *Config) complete() error {
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	for i, a := range c.Agents {
		c.Agents[i] = a.WithEvacuation()
	}
	c.CertificateLifetime = cmp.Or(c.CertificateLifetime, clusterpki.DefaultLifetime)
	if err := hostnet.CheckAddress(c.Listen); err != nil {
		return fmt.Errorf("keelson: Listen: %w", err)
	}
	if i := slices.IndexFunc(c.Controllers, func(add func(*controller.Manager) error) bool { return add == nil }); i >= 0 {
		return fmt.Errorf("keelson: Controllers[%d] is nil", i)
	}
	switch m := c.Member; {
	case c.Listen != "" && c.Listener != nil:
		return fmt.Errorf("keelson: Listener and Listen (%q) are both set: set only one of them", c.Listen)
	case c.CertificateLifetime < 10*time.Second || c.CertificateLifetime > 25*clusterpki.DefaultLifetime:
		return fmt.Errorf("keelson: CertificateLifetime: %s, want between 10 s and 25 years, or 0 for a year", c.CertificateLifetime)
	case c.MaxConnections < 0:
		return fmt.Errorf("keelson: MaxConnections: %d, want how many connections there may be, or 0 for half of the files that the process may open", c.MaxConnections)
	case c.StorageQuota > 0 && c.StorageQuota < minStorageQuota:
		return fmt.Errorf("keelson: StorageQuota: %d bytes, want at least 1 MiB, 0 for the default, or -1 for no limit", c.StorageQuota)
	case c.StorageQuota > math.MaxInt:
		return fmt.Errorf("keelson: StorageQuota: %d bytes, want less than 2 GiB in a 32-bit process, or 0 for the default", c.StorageQuota)
	case c.EventTTL != 0 && (c.EventTTL < time.Second || c.EventTTL > 365*24*time.Hour):
		return fmt.Errorf("keelson: EventTTL: %s, want between a second and a year, or 0 for an hour", c.EventTTL)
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
	return errors.Join(c.checkBackups(), c.checkAccess())
}

// checkAccess rejects settings of authentication, authorization and admission that would fail at the first request.
func (c *Config) checkAccess() error {
	for token, user := range c.Tokens { // the error must not reveal a token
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
			return fmt.Errorf("keelson: Admission[%d]: Name is empty: want a name for its error messages", i)
		case p.Mutate == nil && p.Validate == nil && p.Call == nil:
			return fmt.Errorf("keelson: Admission[%d]: %s has neither Mutate, Validate nor Call", i, p.Name)
		}
	}
	return nil
}
