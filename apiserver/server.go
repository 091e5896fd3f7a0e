package apiserver

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	oteltrace "go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/host/footprint"
	"github.com/keelson-dev/keelson/internal/host/memlimit"
	"github.com/keelson-dev/keelson/internal/kubernetes/structtags"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/store"
)

// Config is what a Server serves and whom it lets in. Kinds is required.
type Config struct {
	Kinds []*kind.Kind // what is served; no two with one group and resource

	// Definitions are the objects among Kinds that stand for further kinds, such as those of package crd. Nil means that the kinds
	// are fixed.
	Definitions *Definitions

	// Admission runs on every write, after what AdmissionFrom returns.
	Admission []admission.Plugin
	// AdmissionFrom makes plugins that read from the server itself. New calls it once, after AuthorizerFrom, with a client that may do
	// anything and works as soon as Run does. Nil means none.
	AdmissionFrom func(client.Client) []admission.Plugin

	// Authenticator says who sends HTTP requests, beside the tokens of service accounts, which the server knows itself. Nil, and
	// no AuthenticatorFrom, means that everybody else is anonymous.
	Authenticator authn.Authenticator
	// AuthenticatorFrom makes an authenticator that reads from the server itself, as AdmissionFrom does. It is asked after
	// Authenticator.
	AuthenticatorFrom func(client.Client) authn.Authenticator
	// ServiceAccounts says how the tokens of service accounts are made. The zero value is for tests: its key is lost with the server.
	ServiceAccounts serviceaccount.Config

	// AllowAnonymous lets HTTP requests without credentials reach the API as system:anonymous; false answers them 401, except
	// for health, version and the ConfigMap kube-public/cluster-info.
	AllowAnonymous bool

	// Authorizer decides who may do what. Nil, and no AuthorizerFrom, allows callers in this process everything, and denies requests that
	// arrive on a socket, except those of system:masters and for health and version. authz.AllowAll() allows those too.
	Authorizer authz.Authorizer
	// AuthorizerFrom makes an authorizer that reads from the server itself, as AdmissionFrom does:
	// func(c client.Client) authz.Authorizer { return authz.NewRBAC(c) }. It is used when Authorizer is nil.
	AuthorizerFrom func(client.Client) authz.Authorizer

	// Gate decides who is served first when more HTTP requests come than can be served at once; run it beside the server. Nil lets
	// everybody in at once. Requests of clients in this process don't pass it.
	Gate *flow.Gate

	// WrapClient makes what carries a user's HTTP requests of what would: one with faults, in a test. Nil changes nothing.
	WrapClient func(user authn.User, c client.Client) client.Client

	Audit *audit.Log // records who did what; its Run is the caller's. Nil means that nobody does

	EventTTL time.Duration // how long Events are kept; 0 means an hour, negative means for ever

	// HistoryBytes bounds the replaced and deleted objects that each kind keeps for watches that resume; 0 means 16 MiB.
	// All kinds together keep this much, or 1/32 of the memory limit if that is more.
	HistoryBytes int64
	// FormBytes bounds the cache of encoded objects; see wire.Config.FormBytes. 0 means 1/32 of the memory limit, at most 64 MiB.
	FormBytes int64

	// MaxObjectBytes limits an object in its stored form; 0 means 3 MiB, which is also the most.
	MaxObjectBytes int

	// MachineKinds are the cluster-scoped Kinds that stand for machines, as Nodes do. When the storage quota is used up, nodes, agents
	// and system:masters can still update their objects, and create them within a reserve, so that work can finish. Nil means none.
	MachineKinds []*kind.Kind

	// DeletedStay is how long a pod that is deleted without a grace period is there with its deletionTimestamp before it goes. In kube-apiserver that is
	// the time between two writes, and some controllers don't notice the deletion otherwise. 0 means that it goes at once, in one write.
	DeletedStay time.Duration

	// EmptyValuesDiffer is for tests: an HTTP update whose only change is an empty value that is not stored, such as "ingress: []" or
	// "labels: {}", changes the generation, the resourceVersion or a field's manager wherever it does in kube-apiserver. A controller
	// that repeats such an update then never settles, as on Kubernetes. False means that the update changes nothing.
	EmptyValuesDiffer bool

	Nodes   *nodeproxy.Config // how node agents are reached for logs and exec; nil means that they are not
	Checks  []wire.Check      // parts of /readyz beside the server's own
	Version string            // the Kubernetes version to claim; empty means wire.DefaultVersion

	// Hidden reports the resources that HTTP clients neither get nor discover. Clients in this process still do. Nil hides none.
	Hidden func(schema.GroupVersionResource) bool

	// RequestTimeout bounds HTTP requests other than watches and streams; 0 means a minute.
	RequestTimeout time.Duration

	// FeatureGates overrides the defaults of Kubernetes in the metric kubernetes_feature_enabled, for Kinds that behave
	// accordingly. NativeHistograms=false also turns those off, PodLogsQuerySplitStreams=false the stream parameter of logs, and
	// ConstrainedImpersonation=false every verb of impersonation but impersonate.
	FeatureGates map[string]bool

	// DetectMutation is for tests: the server remembers what each object in its caches looked like, looks again when it
	// serves or replaces one, and reports those that a reader has changed through MutationDetected. It is slow.
	DetectMutation bool
	// MutationDetected is told what was changed. Nil means a log entry at level DPanic, which panics in development loggers.
	MutationDetected func(description string)

	// Metrics registers the metrics of HTTP requests while Run runs. They are served at /metrics even if it is nil, together
	// with those of ExtraMetrics, which may be nil and must not be the same registry.
	Metrics      prometheus.Registerer
	ExtraMetrics prometheus.Gatherer

	// TracerProvider gets spans for HTTP requests, and for all writes with their admission and commit. Nil means none.
	TracerProvider oteltrace.TracerProvider

	Logger *zap.Logger // nil means none

	privateConfig
}

// Server serves kinds over a store. Make one with New, then Run it.
type Server struct {
	privateServer

	cfg        Config
	store      *store.Store
	served     atomic.Pointer[served]
	log        *zap.Logger
	tracer     oteltrace.Tracer // may be nil
	admission  admission.Chain
	exceptions exceptions       // nil unless the server is passive
	authorizer authz.Authorizer // nil: everything is allowed
	tokens     *serviceaccount.Tokens
	feed       *feed
	nodes      *nodeproxy.Proxy // nil: none
	handler    *wire.Handler
	seed       maphash.Seed
	sharing    *sharing
	verdicts   *verdicts
	sizes      footprint.Types
	expiry     expiry
	quorum     period // ends when the quorum is lost
	stale      staleAccess
	quota      storageQuota
	memory     int64 // the process's limit

	calls   sync.Pool // of *call, for what reads
	running atomic.Bool
	serving atomic.Bool   // what Ready waits for has come, and stop has not
	ready   chan struct{} // closed when the caches have been filled for the first time
	stopped chan struct{} // closed when Run ends
}

// cacheShare is the part of the memory limit that each of these may take: watch histories, paginated lists, and encoded objects.
const cacheShare = 32

// New checks the configuration and makes a server. It starts nothing.
func New(st *store.Store, cfg Config) (*Server, error) {
	if st == nil {
		return nil, errors.New("apiserver: a store is required")
	}
	if len(cfg.Kinds) == 0 {
		return nil, errors.New("apiserver: Config.Kinds: at least one kind is required, such as those of package builtin")
	}
	if cfg.HistoryBytes < 0 {
		return nil, fmt.Errorf("apiserver: Config.HistoryBytes: %d, want a size, or 0 for 16 MiB", cfg.HistoryBytes)
	}
	if cfg.MaxObjectBytes < 0 || cfg.MaxObjectBytes > maxObjectBytes {
		return nil, fmt.Errorf("apiserver: Config.MaxObjectBytes: %d, want a size of at most 3 MiB, or 0 for that", cfg.MaxObjectBytes)
	}
	kinds, err := kind.NewSet(cfg.Kinds...)
	if err != nil {
		return nil, fmt.Errorf("apiserver: Config.Kinds: %w", err)
	}
	if err := structtags.CheckApplied(kinds); err != nil {
		return nil, fmt.Errorf("apiserver: Config.Kinds: %w", err)
	}
	for i, k := range cfg.MachineKinds {
		if k == nil || !slices.ContainsFunc(cfg.Kinds, k.Is) {
			return nil, fmt.Errorf("apiserver: Config.MachineKinds[%d]: must be among Config.Kinds", i)
		}
	}
	if d := cfg.Definitions; d != nil {
		if d.Kind == nil || d.Kinds == nil || d.Same == nil {
			return nil, errors.New("apiserver: Config.Definitions: Kind, Kinds and Same are required")
		}
		if _, ok := kinds.Find(d.Kind); !ok {
			return nil, fmt.Errorf("apiserver: Config.Definitions: %s must be among Config.Kinds", d.Kind)
		}
	}
	s := &Server{
		cfg: cfg, store: st, log: cfg.Logger, authorizer: cfg.Authorizer, tracer: tracing.Tracer(cfg.TracerProvider, "apiserver"),
		ready: make(chan struct{}), stopped: make(chan struct{}),
		seed: maphash.MakeSeed(), sharing: newSharing(), verdicts: newVerdicts(), memory: memlimit.Bytes(),
	}
	if s.log == nil {
		s.log = zap.NewNop()
	}
	if cfg.FormBytes == 0 {
		cfg.FormBytes = min(wire.DefaultFormBytes, s.memory/cacheShare)
	}
	private.Of(s).RoutesExpired = s.routesExpired
	private.Of(s).CheckVersions = s.checkVersions
	private.Of(s).CatchUp = func(ctx context.Context) (int64, error) { return s.feed.current(ctx) }
	private.Of(s).StartPassive = s.startPassive
	s.warnUnhandled(kinds)
	if s.feed, err = newFeed(s, kinds); err != nil {
		return nil, fmt.Errorf("apiserver: Config.Kinds: %w", err)
	}
	self := s.Client(authn.System("apiserver"))
	if s.authorizer == nil && cfg.AuthorizerFrom != nil {
		s.authorizer = cfg.AuthorizerFrom(self)
	}
	if s.tokens, err = serviceaccount.New(cfg.ServiceAccounts, self); err != nil {
		return nil, fmt.Errorf("apiserver: Config.ServiceAccounts: %w", err)
	}
	if cfg.AdmissionFrom != nil {
		s.admission = append(s.admission, cfg.AdmissionFrom(self)...)
	}
	s.admission = append(s.admission, cfg.Admission...)
	if cfg.Nodes != nil {
		if s.nodes, err = nodeproxy.New(self, *cfg.Nodes); err != nil {
			return nil, fmt.Errorf("apiserver: Config.Nodes: %w", err)
		}
	}
	carrier := s.Client
	if cfg.WrapClient != nil {
		carrier = func(user authn.User) client.Client { return cfg.WrapClient(user, s.Client(user)) }
	}
	s.handler, err = wire.New(wire.Config{
		Kinds: kinds, Client: carrier, Authenticator: s.authenticator(self), Issuer: s.tokens, Authorizer: s.authorizer, AllowAnonymous: cfg.AllowAnonymous, Audit: cfg.Audit,
		Gate: cfg.Gate, Count: s.count, Nodes: s.nodes, Connect: s.connect, Checks: s.checks(), Version: cfg.Version, Logger: s.log,
		Hidden: cfg.Hidden, RequestTimeout: cfg.RequestTimeout, FeatureGates: cfg.FeatureGates,
		Unavailable: s.quorum.err, FormBytes: cfg.FormBytes, ExtraMetrics: cfg.ExtraMetrics, TracerProvider: cfg.TracerProvider,
	})
	if err != nil {
		return nil, fmt.Errorf("apiserver: %w", err)
	}
	private.Of(s.handler).Expiry = s.requestExpiry
	private.Of(s.handler).IdentifiedByHost = s.hasTrustedUser
	private.Of(s.handler).VerifyUnit = private.Of(&cfg).VerifyUnit
	return s, nil
}

// authenticator asks everybody who may know the sender of an HTTP request.
func (s *Server) authenticator(self client.Client) authn.Authenticator {
	all := []authn.Authenticator{authn.Func(func(r *http.Request) (authn.User, bool, error) {
		user, ok := r.Context().Value(trustedUser{s}).(authn.User)
		return user, ok, nil
	})}
	if s.cfg.Authenticator != nil {
		all = append(all, s.cfg.Authenticator)
	}
	if s.cfg.AuthenticatorFrom != nil {
		all = append(all, s.cfg.AuthenticatorFrom(self))
	}
	return authn.Union(append(all, s.tokens)...)
}

// Authorize says whether a user may do something, as it does for requests.
func (s *Server) Authorize(ctx context.Context, a authz.Attributes) (authz.Decision, error) {
	if s.authorizer == nil {
		return authz.Decision{Allowed: true}, nil
	}
	return s.authorizer.Authorize(ctx, a)
}

// Tokens makes and checks the tokens of service accounts.
func (s *Server) Tokens() *serviceaccount.Tokens { return s.tokens }

// Kinds are the kinds that are served at present, with their behaviour. Definitions may change them: then it is another set.
func (s *Server) Kinds() *kind.Set { return s.served.Load().kinds }

// Versions are the groups and versions that the server has itself.
func (s *Server) Versions() []schema.GroupVersion { return s.handler.Versions() }

// SetDelegates hands versions of groups to other servers from now on, as far as HTTP requests are concerned. Package aggregation says which.
func (s *Server) SetDelegates(all []wire.Delegate) { s.handler.SetDelegates(all) }

// Run fills the caches and keeps them current until ctx ends. It returns nil then, and an error when the store fails. A
// server runs once.
//
// When the store is a member of a cluster and has had no quorum for five seconds, the server ends its watches and responds to new watches and to
// HTTP requests with 503, until the quorum is back. Reads with resourceVersion 0 are still served, and other in-process requests wait.
// After 40 seconds it serves those reads only in this process and to the group keelson:gateways, and ends the streams of other users.
func (s *Server) Run(ctx context.Context) error {
	if !s.running.CompareAndSwap(false, true) {
		return errors.New("apiserver: Run was called before")
	}
	defer s.stop()
	if m := s.cfg.Metrics; m != nil {
		if err := m.Register(s.handler.Metrics()); err != nil {
			return fmt.Errorf("apiserver: Config.Metrics: %w: several servers need a registerer each, or labels", err)
		}
		defer m.Unregister(s.handler.Metrics())
	}
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if status, _ := s.store.Status(ctx); status.Name != "" || status.Durable { // a durable store can become a member while it runs
		s.beginPeriods()
		loops.Go(func() { s.probeQuorum(ctx) })
	}
	for {
		err := s.feed.run(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, store.ErrCompacted):
			s.log.Warn("the caches fell behind what the store keeps and are read again", zap.Error(err))
		default:
			return fmt.Errorf("apiserver: follow the store: %w", err)
		}
	}
}

func (s *Server) stop() {
	s.serving.Store(false)
	close(s.stopped)
	s.verifyAll()
	for _, c := range s.served.Load().caches {
		c.close(errStopped)
	}
}

// Ready waits until the server answers requests. It fails with ctx's error, or with a 503 status after Run has ended.
func (s *Server) Ready(ctx context.Context) error {
	select {
	case <-s.stopped:
		return unavailable("the server has been stopped")
	default:
	}
	select {
	case <-s.ready:
		return nil
	case <-s.stopped:
		return unavailable("the server has been stopped")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ServeHTTP serves the API; requests before Run has read the store wait.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }

// HandlerFor serves the API as user, without checking credentials. It is for callers in this process, such as package
// restconfig: anybody who can reach the handler has the user's permissions.
//
// It denies writes and WebSockets that a browser sends from another origin, since the user's login may be a cookie.
func (s *Server) HandlerFor(user authn.User) http.Handler {
	user = authn.Authenticated(user)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), trustedUser{s}, user)))
	})
}

// trustedUser is the context key of the user of a request to HandlerFor.
type trustedUser struct{ server *Server }

func (s *Server) hasTrustedUser(r *http.Request) bool {
	return r.Context().Value(trustedUser{s}) != nil
}

// count is how many objects of a kind the caches have.
func (s *Server) count(k *kind.Kind) int {
	now := s.served.Load()
	k, ok := now.kinds.Find(k)
	if !ok {
		return 0
	}
	c := now.cache(k)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tree.Len()
}

// Drain ends watches and other streams over HTTP, in order, while everything else is still answered: for
// http.Server.RegisterOnShutdown. End Run when the http.Server has shut down.
func (s *Server) Drain() { s.handler.Drain() }

// Store is the store that the server was made with.
func (s *Server) Store() *store.Store { return s.store }
