package agents

import (
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/avoidance"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/agents/liveness"
	"github.com/keelson-dev/keelson/internal/unit/agents/restores"
	"github.com/keelson-dev/keelson/internal/unit/agents/unittoken"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// Config has the fields of controlplane.Agents.
type Config struct {
	Kind         *kind.Kind
	Units        *kind.Kind
	Field        string
	Subresources []string
	Timeout      time.Duration
	Dial         func(ctx context.Context, network, address string) (net.Conn, error)

	Runs         []agent.AnyUnits
	Offer        func(kind.Instance) agent.Offer
	Stages       []scheduler.Plugin
	ReserveAfter time.Duration

	Enroll func(context.Context, agent.Enrollment) (agent.Decision, error)

	ServeWithoutQuorum  time.Duration
	UnavailableSetsWarn bool
}

// Pools are the agents of a control plane, one pool for each kind. They are safe for concurrent use after Connect.
type Pools struct {
	fleet.Member
	Enrollment enrollment.Registry
	Evidence   evidence.Store // gets reports only while this member runs the controllers

	all         []*pool
	declared    []*declared
	metrics     *metrics
	compressors sync.Pool // of *gzip.Writer

	workload scheduler.Workload
	tls      *tls.Config
	storage  Storage
	tunnels  *tunnel.Hub
	quorum   func() context.Context // see SetQuorum
	streams  openStreams
	gateways gatewayConns

	clientFor   func(authn.User) client.Client
	credentials Credentials
	tokens      *unittoken.Authority
	versions    atomic.Pointer[versions]
}

// Storage returns the bytes that the cluster's data takes, and its quota, or 0 if it has none.
type Storage func() (used, quota int64)

// fits reports whether the storage quota has space for more bytes.
func (p *Pools) fits(bytes int64) bool {
	used, quota := p.storage()
	return quota == 0 || used+bytes <= quota
}

// logFits is fits for saved logs, which leave the end of the quota to objects.
func (p *Pools) logFits(bytes int64) bool {
	_, quota := p.storage()
	return p.fits(bytes + quota/100*(100-closedPercent))
}

// Credentials are the control plane's certificates.
type Credentials interface {
	KubeletClientTLS() *tls.Config // also for calling agents
	TrustDigest() string
	enrollment.Credentials
}

// pool is the agents of one kind.
type pool struct {
	Config
	pools    *Pools
	resource string
	kinds    []*unitKind
	view     *fleet.Pool
	sessions *liveness.Sessions
	records  *lastingdata.Records
	restores *restores.Server
	failures avoidance.Tracker
	devices  deviceGrants
	states   states
	cordoned syncmap.Map                         // the names of the agents that the scheduler has last read as cordoned
	dialogs  atomic.Int64                        // the number that are open on this member
	placing  atomic.Pointer[scheduler.Scheduler] // the latest one
	running  atomic.Pointer[lifecycle]           // nil unless this member runs the controllers
}

// New checks the configuration. It also returns the application's kinds, with a field selector and subresources added to those of units.
// workload is the scheduler's, and determines which of its units have ended.
func New(configs []Config, kinds []*kind.Kind, workload scheduler.Workload) (*Pools, []*kind.Kind, error) {
	p, kinds := &Pools{workload: workload}, slices.Clone(kinds)
	p.metrics = newMetrics(p)
	p.Enrollment = enrollment.Registry{Member: &p.Member, Pools: map[string]*enrollment.Pool{}}
	p.compressors.New = func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the other levels clear 600 kB for each log, and most logs are short
		return w
	}
	for i, cfg := range configs {
		if err := p.add(cfg, kinds); err != nil {
			return nil, nil, fmt.Errorf("Agents[%d]: %w", i, err)
		}
	}
	if err := p.checkAudiences(kinds); err != nil {
		return nil, nil, fmt.Errorf("Kinds: %w", err)
	}
	return p, kinds, p.checkSets(kinds)
}

// add checks one pool and adds it.
func (p *Pools) add(cfg Config, kinds []*kind.Kind) error {
	at, err := find(kinds, cfg.Kind)
	if err != nil {
		return fmt.Errorf("Kind: %w", err)
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, agentapi.DefaultTimeout)
	switch {
	case cfg.Kind.Namespaced:
		return fmt.Errorf("Kind: %s is namespaced, want a cluster-scoped kind: see kind.Type.ClusterScoped", cfg.Kind)
	case cfg.Timeout < time.Second || cfg.Timeout%time.Second != 0:
		return fmt.Errorf("Timeout: %s, want a whole number of seconds, or 0 for 40 s", cfg.Timeout)
	}
	added := &pool{Config: cfg, pools: p, resource: cfg.Kind.String()}
	added.view = &fleet.Pool{Member: &p.Member, Kind: cfg.Kind, Resource: added.resource, Timeout: cfg.Timeout, Offer: added.offer}
	added.sessions, added.records = liveness.NewSessions(added.view), lastingdata.NewRecords(added.view)
	added.restores = restores.NewServer(added.records, added.exclusiveWait)
	p.Enrollment.Pools[added.resource] = &enrollment.Pool{
		Pool: added.view, Enroll: cfg.Enroll, EvictReserved: added.evictReserved, TimeoutOf: added.sessions.TimeoutOf,
		PrecedesRestore: added.precedesRestore,
	}
	for _, other := range p.all {
		if a, b := "."+added.resource, "."+other.resource; strings.HasSuffix(a, b) || strings.HasSuffix(b, a) {
			return fmt.Errorf("Kind: the Leases of %s could have the same names as those of %s: list each kind once, with its units in Runs",
				added.resource, other.resource)
		}
	}
	heartbeat := kind.Handler{Post: added.serveHeartbeats, ContentType: dialog.MediaType}
	handlers := map[string]kind.Handler{agentapi.HeartbeatSubresource: heartbeat}
	handlers[agentapi.MetricsSubresource] = kind.Handler{Get: added.serveMetrics, ContentType: agentapi.MetricsContentType}
	if len(cfg.Runs) > 0 {
		handlers[agentapi.DataSubresource] = kind.Handler{Post: added.records.Serve}
		handlers[agentapi.ArchiveSubresource] = kind.Handler{Post: added.serveArchive, Upgrade: added.serveArchive}
		handlers[agentapi.RunsSubresource] = kind.Handler{Post: added.restores.Serve}
	}
	if err := addHandlers(kinds, at, handlers); err != nil {
		return fmt.Errorf("Kind: %w", err)
	}
	p.all = append(p.all, added)
	if len(cfg.Runs) == 0 {
		return added.addUnits(kinds)
	}
	addColumns(kinds, at, added.agentColumns())
	return added.addRuns(kinds)
}

// find returns the index of k in the application's kinds.
func find(kinds []*kind.Kind, k *kind.Kind) (int, error) {
	if k == nil {
		return 0, errors.New("required")
	}
	i := slices.IndexFunc(kinds, func(own *kind.Kind) bool { return own != nil && own.GroupVersionKind() == k.GroupVersionKind() })
	switch {
	case i < 0:
		return 0, fmt.Errorf("%s of %s is not in Config.Kinds", k.Name, k.APIVersion())
	case kinds[i].Hub != nil:
		return 0, fmt.Errorf("%s is not the storage version of %s, want %s", k.Version, k, kinds[i].Hub.Kind.Version)
	case k.IsDynamic() || kinds[i].GoType() != k.GoType() || kinds[i].Namespaced != k.Namespaced:
		return 0, fmt.Errorf("%s needs a Go type, and the same type and scope as in Config.Kinds", k)
	}
	return i, nil
}

// Connect gives the pools a client with full permissions. Call it before the API server runs.
func (p *Pools) Connect(s *store.Store, self client.Client, tunnels *tunnel.Hub, credentials Credentials, storage Storage) {
	p.Store, p.Client, p.tunnels, p.storage = s, self, tunnels, storage
	p.credentials, p.Enrollment.Credentials, p.tls = credentials, credentials, credentials.KubeletClientTLS()
}

// SetQuorum must be called after Connect. quorum returns a context that is canceled when this member loses its quorum, or has already lost
// it.
func (p *Pools) SetQuorum(quorum func() context.Context) { p.quorum = quorum }

// Has reports whether k is a kind of agents.
func (p *Pools) Has(k *kind.Kind) bool { return k != nil && p.of(k.String()) != nil }

func (p *Pools) of(resource string) *pool {
	for _, pool := range p.all {
		if pool.resource == resource {
			return pool
		}
	}
	return nil
}

// kindOf returns the pool's kind of units that matches, or nil.
func (p *pool) kindOf(match func(*kind.Kind) bool) *unitKind {
	for _, u := range p.kinds {
		if match(u.Units) {
			return u
		}
	}
	return nil
}

// Run serves sessions and claims on this member, until ctx is canceled.
func (p *Pools) Run(ctx context.Context, log *zap.Logger) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { p.followQuorum(ctx) })
	loops.Go(func() { p.announceCAs(ctx) })
	for _, pool := range p.all {
		loops.Go(func() { pool.sessions.Run(ctx, log) })
	}
	for _, d := range p.declared {
		if d.claims != nil {
			loops.Go(func() { d.claims.Run(ctx, log) })
		}
	}
	<-ctx.Done()
	return nil
}

// Unreported returns the agents whose reports of data a restored cluster still waits for, each as KIND/NAME. It needs no quorum.
func (p *Pools) Unreported() (agents []string) {
	for _, each := range p.all {
		for _, name := range each.records.Unreported() {
			agents = append(agents, each.Kind.Singular+"/"+name)
		}
	}
	return agents
}

// AllowClaims provides the clients with which claims are written. Call it with Connect.
func (p *Pools) AllowClaims(clientFor func(authn.User) client.Client) { p.clientFor = clientFor }
