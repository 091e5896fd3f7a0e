package wire

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/internal/apimetrics"
	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/apiserver/openapi"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/stack"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// Config is what a front needs. Kinds and Client are required.
type Config struct {
	Kinds  *kind.Set                           // what is served, until SetKinds
	Client func(user authn.User) client.Client // carries a user's requests; called once per request

	Authenticator authn.Authenticator // nil: everybody is anonymous
	Authorizer    authz.Authorizer    // nil: callers in this process may do anything, and over a socket only system:masters
	Audit         *audit.Log          // records who did what; nil: nobody does
	Issuer        Issuer              // of service accounts' tokens, which others may want to verify; nil: there are none

	// AllowAnonymous lets requests without credentials reach resources and discovery, as system:anonymous. False
	// refuses them with 401, except on the paths of health and version, and a GET of the ConfigMap kube-public/cluster-info.
	AllowAnonymous bool

	Gate  *flow.Gate           // who is served first under load; nil: everybody at once
	Count func(*kind.Kind) int // about how many objects of a kind there are, for what a list costs; nil: it costs as much as any request

	Nodes *nodeproxy.Proxy // reaches node agents for log, exec, attach and portforward; nil: those are not found
	// Connect is asked before a stream to a running container is opened, with the stream's options as the request's object. It answers
	// warnings for the user. Nil: every stream that the authorizer allows is opened.
	Connect func(ctx context.Context, user authn.User, req *client.Request) ([]string, error)
	Checks  []Check // the parts of /healthz, /livez and /readyz beside ping
	Version string  // the Kubernetes version to claim, such as v1.37.2; empty: DefaultVersion

	// Unavailable returns the status that requests for objects get at once, before they are authenticated, or nil while they can be served.
	// Reads with resourceVersion 0 are exempt. Nil means always available.
	Unavailable func() error

	// Hidden reports the resources that are neither served nor listed in discovery. Nil hides none.
	Hidden func(schema.GroupVersionResource) bool

	// RequestTimeout bounds requests other than watches and streams; 0 means a minute.
	RequestTimeout time.Duration

	// FeatureGates overrides the defaults of Kubernetes in the metric kubernetes_feature_enabled.
	// PodLogsQuerySplitStreams=false also rejects the stream parameter of logs.
	FeatureGates map[string]bool

	// FormBytes bounds the encoded objects that are kept for other clients that want the same; 0 means DefaultFormBytes, a
	// negative number keeps none.
	FormBytes int64

	ExtraMetrics   prometheus.Gatherer  // served at /metrics with the handler's own; nil: none
	TracerProvider trace.TracerProvider // gets a span for each request; nil: none

	Logger *zap.Logger // nil: none
}

// DefaultVersion is the level of the Kubernetes API that is spoken.
const DefaultVersion = "v1.37.2"

// Handler serves the API. It is safe for concurrent use.
type Handler struct {
	privateHandler

	cfg     Config
	log     *zap.Logger
	forms   *forms
	members *members
	drainer drainer
	buffers buffers
	goTypes goTypes
	budget  *budget.Budget
	version versionInfo
	metrics *apimetrics.Metrics
	tracer  trace.Tracer // may be nil
	served  atomic.Pointer[served]
	reviews map[schema.GroupResource]review

	lacksAuthorizer bool // see checkWithoutAuthorizer

	changing  sync.Mutex // held while served is replaced
	delegates []Delegate // guarded by changing
}

// New checks the configuration and makes a front.
func New(cfg Config) (*Handler, error) {
	if cfg.Kinds == nil || cfg.Client == nil {
		return nil, errors.New("wire: Config.Kinds and Config.Client are required")
	}
	if cfg.Version == "" {
		cfg.Version = DefaultVersion
	}
	h := &Handler{cfg: cfg, log: cfg.Logger, reviews: reviews(), tracer: tracing.Tracer(cfg.TracerProvider, "apiserver/wire")}
	h.drainer.all, h.drainer.drain = context.WithCancel(context.Background())
	h.drainer.all.Done() // This creates the channel, which would otherwise belong to the synctest bubble of the first request.
	if h.log == nil {
		h.log = zap.NewNop()
	}
	if cfg.Authorizer == nil {
		h.cfg.Authorizer, h.lacksAuthorizer = authz.AllowAll(), true
	}
	version, err := versionOf(cfg.Version)
	if err != nil {
		return nil, fmt.Errorf("wire: Config.Version: %w", err)
	}
	h.version = version
	h.budget = newBudget()
	h.metrics = h.newMetrics()
	h.hideReviews()
	for _, c := range cfg.Checks {
		if c.Name == "" || strings.ContainsAny(c.Name, "?# ") || strings.Contains(c.Name, "/") && !strings.HasPrefix(c.Name, "poststarthook/") || c.Run == nil {
			return nil, fmt.Errorf("wire: Config.Checks: %q: a check needs a name that fits into a path, and a function", c.Name)
		}
	}
	if cfg.FormBytes == 0 {
		cfg.FormBytes = DefaultFormBytes
	}
	h.forms = newForms(cfg.FormBytes)
	h.members = newMembers(cfg.FormBytes / 4)
	asked, err := reviewKinds(h.reviews)
	if err != nil {
		return nil, err
	}
	kinds := h.visible(cfg.Kinds)
	h.serveKinds(kinds, openapi.New(kinds, cfg.Version, asked...))
	return h, nil
}

// served is what follows from the kinds. It is immutable.
type served struct {
	kinds  *kind.Set
	groups []group
	docs   *openapi.Documents

	delegates []Delegate
	merged    atomic.Pointer[merged] // the OpenAPI v2 document with those of delegates

	core, named func() (*aggregated, error) // discovery in one answer: of the core group, and of those with names
}

// routed reports whether upstream's router knows the group, and not only definitions at run time do.
func (s *served) routed(group string) bool {
	return slices.ContainsFunc(s.kinds.All(), func(k *kind.Kind) bool { return k.Group == group && !k.IsDynamic() })
}

// SetKinds makes the front serve other kinds from now on. Requests that are under way keep what they found.
func (h *Handler) SetKinds(kinds *kind.Set) {
	h.changing.Lock()
	defer h.changing.Unlock()
	kinds = h.visible(kinds)
	h.serveKinds(kinds, h.served.Load().docs.Follow(kinds))
	h.forgetMetrics(kinds)
}

// Versions are the groups and versions that the front has itself.
func (h *Handler) Versions() []schema.GroupVersion {
	var out []schema.GroupVersion
	for _, g := range groupsOf(h.served.Load().kinds.All(), h.reviews) {
		for _, v := range g.versions {
			out = append(out, schema.GroupVersion{Group: g.name, Version: v.version})
		}
	}
	return out
}

func (h *Handler) serveKinds(kinds *kind.Set, docs *openapi.Documents) {
	groups := withDelegates(groupsOf(kinds.All(), h.reviews), h.delegates)
	named := slices.IndexFunc(groups, func(g group) bool { return g.name != "" })
	if named < 0 {
		named = len(groups)
	}
	h.served.Store(&served{
		kinds: kinds, groups: groups, docs: docs, delegates: h.delegates, core: newAggregated(groups[:named]), named: newAggregated(groups[named:]),
	})
}

// Drain ends watches, logs and other streams in order, including later ones, and keeps serving everything else. The streams that an
// http.Server has accepted also end when it shuts down.
func (h *Handler) Drain() { h.drainer.drain() }

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	stack.GrowFor(r)
	rw := &response{ResponseWriter: w, start: time.Now(), claim: shares.Take(r.Context())}
	defer h.measure(rw, r)
	defer rw.recorded()
	defer h.recover(rw, r)
	defer h.leave(rw)
	limitBody(rw, r)
	identified(rw, r)
	err := h.serve(rw, r)
	if rw.follow != nil {
		err = rw.follow()
	}
	if err != nil && rw.expiry != nil {
		err = cmp.Or(context.Cause(rw.expiry), err)
	}
	if !rw.known {
		hurry(rw, r)
	}
	if err != nil {
		h.fail(rw, r, err)
	}
}

// response remembers whether an answer was begun, so that a late failure does not write a second one into it.
type response struct {
	http.ResponseWriter
	begun bool
	known bool // the request took credentials, and had them

	sender authn.User      // before any impersonation
	stale  bool            // it is served although Config.Unavailable has an error
	expiry context.Context // nil unless untilExpiry has bound the request to it
	unbind func()          // from expiry

	authenticated bool // the sender is not anonymous
	socket        bool // see isStreamSocket
	fromUnit      bool // see identifyUnit

	record   *audit.Record // of the request; nil: none
	code     int           // of the answer; 0 until it begins
	stream   bool          // the answer goes on until somebody ends it
	panicked bool
	rejected bool // by flow control
	start    time.Time
	span     trace.Span // nil without a tracer
	segments []string   // of the request's path
	waits    apimetrics.Waits
	part     *part // of a transaction; nil: the request is by itself

	deprecated *kind.Kind // the kind of the request, if its version is deprecated

	claim *shares.Claim // nil: the request is not limited
	brief bool          // it is a dialog that was admitted for one message only

	ticket *flow.Ticket                 // nil: without a gate
	enter  func() (*flow.Ticket, error) // has given it
	cancel context.CancelFunc           // of the request's context; nil: it has none of its own
	room   []byte                       // for the request's body
	hold   *budget.Hold                 // the request's memory; nil for a GET and for a part of a transaction

	// follow sends what a watch sees. It is called when everything that found out what to watch has returned: a quiet watch then needs
	// half the stack, of which there are as many as watches.
	follow func() error
}

// leave gives back what the request has taken.
func (h *Handler) leave(w *response) {
	h.buffers.put(w.room)
	w.ticket.Release()
	if w.cancel != nil {
		w.cancel()
	}
	if w.unbind != nil {
		w.unbind()
	}
}

func (w *response) WriteHeader(code int) {
	if code >= 200 || code == http.StatusSwitchingProtocols {
		w.begin(code)
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *response) Write(b []byte) (int, error) {
	w.begin(http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (h *Handler) recover(w *response, r *http.Request) {
	v := recover()
	if v == nil {
		return
	}
	if err, ok := v.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(v) // net/http's own way to end a connection
	}
	w.panicked = true
	h.log.Error("panic in a request", zap.String("method", r.Method), zap.String("path", r.URL.Path), zap.Any("panic", v),
		zap.ByteString("stack", debug.Stack()), w.logContext(r))
	if w.begun {
		panic(http.ErrAbortHandler) // the client must not take half an answer for a whole one
	}
	h.fail(w, r, apierrors.NewInternalError(fmt.Errorf("this request made the server panic: %v", v)))
}

// serve finds out who asks and for what. An error means that nothing was written yet.
func (h *Handler) serve(w *response, r *http.Request) error {
	if size := headerBytes(r.Header); size > maxHeader {
		return &apierrors.StatusError{ErrStatus: metav1.Status{
			Status: metav1.StatusFailure, Code: http.StatusRequestHeaderFieldsTooLarge, Reason: metav1.StatusReasonBadRequest,
			Message: fmt.Sprintf("the request's headers have %d bytes, at most %d are read", size, maxHeader),
		}}
	}
	api, behind := cutProxy(r.URL)
	segments, err := split(api)
	if err != nil {
		return err
	}
	w.segments = segments
	if err := h.available(w, r, segments); err != nil {
		return err
	}
	public := isPublic(r.Method, segments)
	var user authn.User
	if w.socket = h.isStreamSocket(r, segments); w.socket {
		r = withMethod(r, http.MethodPost)
	}
	fromUnit, err := h.identifyUnit(r, segments)
	switch {
	case err != nil:
	case fromUnit != nil:
		user, w.fromUnit = fromUnit.User, true
	case mayBeForged(r):
		user, err = h.identifyOtherOrigin(r)
	default:
		user, err = h.identify(r, public)
	}
	w.known = err == nil && !public
	w.authenticated = err == nil && user.Name != authn.UserAnonymous
	if w.authenticated {
		h.measureCertificate(w, r, user)
	}
	if h.tracer != nil {
		r = h.startSpan(w, r, user)
	}
	if h.cfg.Audit != nil {
		h.audit(w, r, segments, user, err)
	}
	if err == nil && fromUnit != nil {
		r, err = fromUnit.confine(r, segments)
	}
	if err != nil {
		return err
	}
	if h.lacksAuthorizer && !public {
		if err := checkWithoutAuthorizer(r, user); err != nil {
			return err
		}
	}
	sender := user
	w.sender = sender
	user, err = h.impersonate(w, r, segments, user)
	if err != nil {
		return err
	}
	if err := h.admit(w, r, sender, user); err != nil {
		return err
	}
	if h.cfg.Audit != nil {
		if r.Header.Get("Impersonate-User") != "" {
			w.record.Impersonated(user)
		}
		r = r.WithContext(audit.With(r.Context(), w.record))
	}
	if v := r.Header.Get(wellknown.FenceHeader); v != "" && r.Method != http.MethodGet { // reads depend on nothing
		f, err := client.ParseFence(v)
		if err != nil {
			return apierrors.NewBadRequest(wellknown.FenceHeader + ": " + err.Error())
		}
		// Whether the write happens tells who holds the Lease. The record is for what is decided about the write.
		if err := h.allowed(audit.With(r.Context(), nil), authz.Attributes{
			User: user, Verb: "get", Group: "coordination.k8s.io", Version: "v1", Resource: "leases", Namespace: f.Namespace, Name: f.Name,
		}); err != nil {
			return err
		}
		r = r.WithContext(client.WithFence(r.Context(), f))
	}
	if r.Method == http.MethodDelete && r.Header.Get(wellknown.PruningHeader) != "" {
		r = r.WithContext(origin.AsPruning(r.Context()))
	}
	if route := routeOf(r); route != nil {
		return route(w, r, user)
	}
	if r.URL.Path == wellknown.TransactionPath {
		return h.transaction(w, r, sender, user)
	}
	if t, ok := parseResource(segments); ok {
		t.behind = behind
		if w.stale {
			if err := context.Cause(h.expiry(w, r, t)); err != nil {
				w.Header().Set("Connection", "close")
				return err
			}
		}
		if d := h.served.Load().delegate(schema.GroupVersion{Group: t.group, Version: t.version}); d != nil {
			return h.delegated(w, r, user, t, d)
		}
		return h.resource(w, r, user, t)
	}
	if _, err := timeout(r.URL.Query()); err != nil {
		return err
	}
	a := requested(r, segments, user)
	if err := h.allowed(r.Context(), a); err != nil {
		return err
	}
	ticket, err := h.turn(r.Context(), w, a, 1)
	if err != nil {
		return err
	}
	defer ticket.Release()
	if err := h.delegatedPath(w, r, user, segments); !errors.Is(err, errNoRoute) {
		return err
	}
	return h.nonResource(w, r, segments)
}

const maxHeader = 128 << 10

func headerBytes(h http.Header) int {
	n := 0
	for name, values := range h {
		for _, v := range values {
			n += len(name) + len(v)
		}
	}
	return n
}

// allowed asks the Authorizer; a refusal is a 403 status.
func (h *Handler) allowed(ctx context.Context, a authz.Attributes) error {
	d, err := h.cfg.Authorizer.Authorize(ctx, a)
	audit.Decided(ctx, d, err)
	if err != nil {
		return apierrors.NewInternalError(fmt.Errorf("authorization: %w", err))
	}
	if d.Allowed {
		return nil
	}
	return authz.Forbidden(a, d.Reason)
}

// nonResource serves what is no object.
func (h *Handler) nonResource(w *response, r *http.Request, segments []string) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return methodNotAllowed()
	}
	first := ""
	if len(segments) > 0 {
		first = segments[0]
	}
	switch first {
	case "":
		return h.index(w, r)
	case "api", "apis":
		return h.discovery(w, r, segments)
	case "healthz", "livez", "readyz":
		return h.health(w, r, segments)
	case "metrics":
		return h.serveMetrics(w, r, segments)
	case "debug":
		return h.serveProfile(w, r, segments)
	case "version":
		if len(segments) == 1 {
			return h.writeJSON(w, r, http.StatusOK, h.version)
		}
	case "openapi":
		return h.openapi(w, r, segments[1:])
	case ".well-known", "openid":
		return h.openid(w, r, segments)
	}
	return h.notFoundPage(w, r)
}
