package gateway

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/forwarding"
	"github.com/keelson-dev/keelson/internal/conn/streammemory"
	"github.com/keelson-dev/keelson/internal/conn/urgent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Gateway is an http.Handler that forwards requests to units of one kind. It is safe for concurrent use.
type Gateway struct {
	cfg    Config
	route  Route
	kind   *kind.Kind
	client client.Client
	units  client.Typed[kind.Instance]
	status func(unit any) *agent.UnitStatus

	proxies           syncmap.Map // see proxyFor
	buffers           buffers
	wakeUps           syncmap.Map // see wakeBriefly
	requests, waiting *limit
	views             *views
	endpoints         *endpoints
	backoffs          *backoffs
	heldBytes         atomic.Int64              // see grpcBody
	reclaimedAt       atomic.Pointer[time.Time] // see reclaim

	reporter *reporter
	access   *accessQueue // may be nil

	metrics *metrics    // may be nil
	waking  syncmap.Map // the UIDs of the units whose wake-up a dial is timing
}

// Route authorizes a request and chooses its target. It is called for each request, even on a reused connection, and must neither modify
// the request nor read its body.
//
// The request has the same request target that the unit receives. Route is called twice for a request with headers that the unit will not
// receive: see "Requests" in the package documentation.
//
// An [*Error] becomes the response. The API's NotFound becomes 404. Any other error is logged, and becomes 500 if it is the API's Forbidden
// or Unauthorized, and otherwise 503.
type Route func(r *http.Request) (Target, error)

// Target is where a request goes. It needs a Port, and either a Unit or a Set.
type Target struct {
	// Unit is the object that the route has read and authorized. A later unit of the same name does not get the request.
	Unit kind.Instance

	// Set names a set in Namespace. The request goes to any of its ready units that is not claimed, or else wakes one.
	Namespace, Set string

	// Port is the name of one of the unit's TCP ports.
	Port string

	// HTTP2 selects HTTP/2 without TLS for the connection to the unit, as gRPC needs. Otherwise, and for an upgrade, HTTP/1.1 is used.
	HTTP2 bool

	// Rewrite changes the path, query, Host or headers of the outgoing request, after credentials have been removed. It may be called
	// again for another attempt. Nil changes nothing.
	//
	// To change the path, set URL.Path. The segments that remain keep the client's encoding, such as %2F, unless URL.RawPath is then empty
	// or an encoding of the new path. A path that is relative or has a dot segment, or a query with a space or #, results in a 400.
	//
	// Setting a header also removes the client's other spellings of it, such as X_User and X.User for X-User. So does deleting it by its
	// name with hyphens. If the client has sent a header in several spellings, out has at most the spelling with hyphens.
	Rewrite func(out *http.Request)

	// Concurrency is how many of this gateway's requests a unit of the Set should have at once. Units are filled in order, and load beyond
	// that wakes further ones, so surplus units fall asleep again. It is not a limit: while all ready units are full, a request waits for
	// one that is waking, for most of Config.WaitTimeout, and otherwise goes to the least busy one. 0 spreads requests over the
	// ready units, and wakes the replicas that are added while the set is busy, but any other only at Config.MaxRequestsPerUnit.
	Concurrency int

	// Tenant names the tenant whose share of the gateway the request counts against: see Config.MaxRequestsPerTenant. Empty means the
	// namespace. It is also a metric label, so it must not be a secret.
	Tenant string

	// OnResponse is called with the unit that has responded and its response, before the client receives it. It may modify the response's
	// Header, but nothing else, and must not read the Body. It is not called for the gateway's own responses, and may be nil. A unit of a
	// set that cannot be decoded into the gateway's Go type has only its metadata and its agent.UnitStatus.
	OnResponse func(unit kind.Instance, response *http.Response)

	// Upgrades lists the protocols other than WebSocket to which a connection may switch, such as "tcp" or "SPDY/3.1", ignoring case. A
	// request for another protocol reaches the unit as an ordinary request. The route sees no traffic after the switch, so "h2c" is
	// invalid.
	Upgrades []string

	// IdleTimeout overrides Config.IdleTimeout for the request's connection. It is at least 1 ms, and is rounded down to two significant
	// digits. Requests share a connection only if they have the same timeout. 0 means Config.IdleTimeout.
	IdleTimeout time.Duration

	// Starting responds in place of a unit that is asleep, starting or restarting, such as with a page that reloads itself. The unit is
	// still woken, but the request waits for it only for a fraction of a second, and is not delivered later. Starting should send the
	// status 503. The metrics do not count its responses. Nil waits for up to Config.WaitTimeout.
	Starting http.Handler

	// Uncounted keeps the request out of the verdict on a rollout, the problems RequestsFailing and GatewayFailing, and the search for sick
	// units. Set it for health checks, whose successes would hide failures, for long polls that clients abandon, and for responses that
	// take over a minute to begin. The metrics still count the request.
	Uncounted bool

	// NoAvoidance keeps the request's result from making the gateway avoid a unit of the Set. If all requests for a set have it, none of
	// its units is avoided for being sick. The request still counts for the set and its rollout.
	NoAvoidance bool
}

func (t *Target) sameDestination(other *Target) bool {
	if t.Set != other.Set || t.Port != other.Port {
		return false
	}
	if t.Set != "" {
		return t.Namespace == other.Namespace
	}
	return t.Unit.GetUID() == other.Unit.GetUID()
}

func (t *Target) tenant() string {
	if t.Unit != nil {
		return cmp.Or(t.Tenant, t.Unit.GetNamespace())
	}
	return cmp.Or(t.Tenant, t.Namespace)
}

// Config configures a Gateway. The zero value is valid.
type Config struct {
	// Sets is the kind of the sets that a Target names. With it, a request for a set that does not exist gets 404. Nil means that it
	// gets 503, as for a set that has no units.
	Sets *kind.Kind

	// MaxRequests limits the requests in flight, including streams and WebSockets. Further requests get 503. A stalled request holds about
	// 500 KiB. 0 means 448 for each GiB of the process's memory limit.
	MaxRequests int

	// MaxRequestsPerUnit limits the requests in flight to one unit. Further requests get 429. 0 means 128.
	MaxRequestsPerUnit int

	// MaxWaiting and MaxWaitingPerUnit are the corresponding limits for requests that wait for a unit to become ready. 0 means 1024 and 64.
	// A set may have MaxWaitingPerUnit for each of its units.
	MaxWaiting, MaxWaitingPerUnit int

	// WaitTimeout limits the wait for a connection, which includes waking the unit. The request then gets 503. 0 means 30 s.
	// Up to five minutes do not count while a unit that is being replaced or restarted finishes its requests.
	WaitTimeout time.Duration

	// IdleTimeout is how long an unused connection is kept open, which also keeps its unit awake. It must be shorter than the idle timeout
	// of the unit's server, or a request can be sent on a connection that is being closed. 0 means 4 s, since many servers use 5 s. See
	// also Target.IdleTimeout.
	IdleTimeout time.Duration

	// Logger receives the causes of failed requests, whose details are hidden from clients. Each entry has the X-Request-Id of its
	// response. Nil discards them.
	Logger *zap.Logger

	// MaxRequestsPerTenant limits the requests in flight for one Target.Tenant, which gets the same fraction of MaxWaiting. Further
	// requests get 429. 0 means three quarters of the default MaxRequests, and all of a MaxRequests or MaxWaiting that is set.
	MaxRequestsPerTenant int

	// Metrics registers the metrics in docs/metrics.md, which stay registered after Close. Gateways to the same kind that share a registry
	// add up their counts. In a member's process, pass the result of ControlPlane.Metrics or Self.Metrics. Nil disables metrics.
	Metrics prometheus.Registerer

	// ErrorHandler writes the responses that do not come from a unit: the gateway's own, and each [Error] of the route. [ErrorOf] returns
	// the status and the message. The response already has its headers, such as Retry-After or Location. Nil sends plain text.
	ErrorHandler http.Handler

	// AccessLog receives a line of JSON for each request that has ended, with the fields in docs/gateway.md. The unit and the client then
	// get each request's ID as X-Request-Id. Each line is one call of Write, for which no request waits, and a Gateway makes no
	// concurrent calls. Lines are dropped if Write fails or is 4 MiB behind, and Logger gets their number. Nil means no access log.
	AccessLog io.Writer
}

func (c *Config) complete() error {
	requests := streammemory.Current().Member * 7 / 8 // a little less than a member in this process allows it
	for _, field := range []struct {
		name     string
		value    *int
		fallback int
	}{
		{"MaxRequests", &c.MaxRequests, requests}, {"MaxRequestsPerUnit", &c.MaxRequestsPerUnit, 128},
		{"MaxRequestsPerTenant", &c.MaxRequestsPerTenant, cmp.Or(c.MaxRequests, requests*3/4)},
		{"MaxWaiting", &c.MaxWaiting, 1024}, {"MaxWaitingPerUnit", &c.MaxWaitingPerUnit, 64},
	} {
		if *field.value < 0 {
			return fmt.Errorf("gateway: %s: %d, want a positive number, or 0 for %d", field.name, *field.value, field.fallback)
		}
		*field.value = cmp.Or(*field.value, field.fallback)
	}
	c.WaitTimeout, c.IdleTimeout = cmp.Or(c.WaitTimeout, 30*time.Second), cmp.Or(c.IdleTimeout, 4*time.Second)
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	switch {
	case c.WaitTimeout < time.Millisecond:
		return fmt.Errorf("gateway: WaitTimeout: %s, want at least 1ms, or 0 for 30s", c.WaitTimeout)
	case c.IdleTimeout < time.Millisecond:
		return fmt.Errorf("gateway: IdleTimeout: %s, want at least 1ms, or 0 for 4s", c.IdleTimeout)
	}
	return nil
}

// New creates a gateway to the units of a kind in controlplane.Agents.Runs. It makes no request. The error names the invalid argument.
//
// Unless the user of c is an administrator, put it in the group keelson:gateways. That gives it more of the streams to a machine than
// one user gets, and no permission but to read the members' addresses.
//
// The control plane knows only the gateway of [Define]. For any other, mark the units' ports as Private, or clients can bypass the route.
func New(c client.Client, units *kind.Kind, route Route, cfg Config) (*Gateway, error) {
	if c == nil || units == nil || route == nil {
		return nil, errors.New("gateway: a client, a kind and a route are required")
	}
	dividesWaiting := cfg.MaxWaiting == 0 || cfg.MaxRequestsPerTenant != 0
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	status, err := agentapi.LocateStatus[agent.UnitStatus](units.GoType())
	if err != nil {
		return nil, fmt.Errorf("gateway: %s is no kind of units: %w", units, err)
	}
	if s := cfg.Sets; s != nil && !isSetKindOf(s, units) {
		return nil, fmt.Errorf("gateway: Sets: %s, want the kind that agent.DefineSet has returned for %s", s, units)
	}
	waitingPerTenant := cfg.MaxWaiting
	if share := float64(cfg.MaxRequestsPerTenant) / float64(cfg.MaxRequests); dividesWaiting && share < 1 {
		waitingPerTenant = max(1, int(share*float64(cfg.MaxWaiting)))
	}
	g := &Gateway{
		cfg: cfg, route: route, kind: units, client: c, units: client.For(c, kind.Untyped(units)), status: status,
		backoffs:  &backoffs{byUnit: map[types.UID]*backoff{}},
		requests:  newLimit("requests", cfg.MaxRequests, cfg.MaxRequestsPerTenant, cfg.MaxRequestsPerUnit),
		waiting:   newLimit("waiting requests", cfg.MaxWaiting, waitingPerTenant, cfg.MaxWaitingPerUnit),
		endpoints: &endpoints{current: map[endpointKey]*endpoint{}},
	}
	g.views = &views{client: c, units: units, sets: cfg.Sets, status: status, log: cfg.Logger, watches: make(chan struct{}, maxWatches)}
	g.reporter = &reporter{client: c, log: cfg.Logger, views: g.views, source: rand.Text()}
	if cfg.AccessLog != nil {
		g.access = &accessQueue{to: cfg.AccessLog, log: cfg.Logger}
	}
	if g.metrics, err = registerMetrics(cfg.Metrics, units); err != nil {
		return nil, err
	}
	return g, nil
}

func isSetKindOf(sets, units *kind.Kind) bool {
	return !sets.Is(units) && sets.Group == units.Group && sets.Namespaced == units.Namespaced
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = r.WithContext(urgent.Mark(r.Context())) // also for what the route reads
	e := &exchange{response: w, request: r, meter: newMeter(g.metrics)}
	g.beginAccess(e)
	defer e.stopReading()
	defer g.finish(e)
	if e.err = g.serve(e); e.err != nil {
		g.reject(e, e.err)
	}
}

// Close closes the connections and watches that are not in use, which would otherwise expire. Requests are not interrupted. It
// waits up to 5 s for Config.AccessLog to take the lines of the requests that have ended.
func (g *Gateway) Close() error {
	g.views.close()
	g.reporter.close()
	g.closeIdleConnections()
	if g.access != nil {
		g.access.flush()
	}
	return nil
}

// serve returns an error only if the response has not begun.
func (g *Gateway) serve(e *exchange) error {
	if e.request.Method == http.MethodConnect {
		return &Error{Code: http.StatusMethodNotAllowed, Message: "the gateway does not support CONNECT"}
	}
	checked, err := forwarding.Check(e.request)
	if err != nil {
		return &Error{Code: http.StatusBadRequest, Message: err.Error()}
	}
	if err := checkHeaders(checked); err != nil {
		return err
	}
	e.request = withoutHiddenHeaders(checked)
	if err := g.requests.total.take(struct{}{}); err != nil {
		return err
	}
	defer g.requests.total.release(struct{}{})
	defer guardOf(e.request).count()()
	if e.target, err = g.targetOf(e, checked); err != nil {
		return err
	}
	// The route must also accept the request as the unit receives it. Checking only that form is not enough: the client could hide a header
	// that middleware has set for the route.
	if e.request != checked {
		other, err := g.targetOf(e, e.request)
		if err != nil {
			return err
		}
		if !other.sameDestination(&e.target) {
			return errHiddenHeader
		}
	}
	e.unit = e.target.Unit
	tenant := e.target.tenant()
	e.meter.assign(&e.target, e.unit != nil)
	e.access.assign(tenant)
	if e.search, err = g.beginSearch(&e.target); err != nil { // before the tenant's limit, whose refusal counts for the set
		return err
	}
	if err := g.requests.tenants.take(tenant); err != nil {
		return err
	}
	defer g.requests.tenants.release(tenant)
	e.http2 = e.target.HTTP2 && e.target.upgradeOf(e.request.Header) == ""
	e.waitTimeout, e.deadline = g.cfg.WaitTimeout, time.Now().Add(g.cfg.WaitTimeout)
	if e.search != nil {
		return e.search.serve(e)
	}
	return g.serveUnit(e)
}

// targetOf calls the route, and checks its result.
func (g *Gateway) targetOf(e *exchange, r *http.Request) (Target, error) {
	target, err := g.route(r)
	if err != nil {
		e.denied = errors.As(err, new(*Error))
		return target, routeError(err)
	}
	return target, g.check(&target)
}

func (g *Gateway) check(t *Target) error {
	var problem string
	switch {
	case t.Unit == nil && t.Set == "" && t.Namespace != "": // the name may come from the client, as the Subdomain of the domain itself
		return errNoSet
	case (t.Unit == nil) == (t.Set == ""):
		problem = "it needs either a Unit or a Set"
	case t.Unit == nil && g.kind.Namespaced != (t.Namespace != ""):
		problem = "a Set needs a Namespace if, and only if, its kind has namespaces"
	case t.Unit != nil && !g.isFromAPI(t.Unit):
		problem = fmt.Sprintf("its Unit, a %T, must be a %s that was read from the API", t.Unit, g.kind.Name)
	case t.Unit != nil && !g.isOwnKind(t.Unit):
		problem = fmt.Sprintf("its Unit is a %s, not a %s", t.Unit.GetObjectKind().GroupVersionKind().GroupKind(), g.kind.Name)
	case t.Unit != nil && t.Namespace != "" && t.Namespace != t.Unit.GetNamespace():
		problem = "its Unit is not in its Namespace"
	case t.Concurrency < 0 || (t.Concurrency > 0 && t.Set == ""):
		problem = fmt.Sprintf("its Concurrency is %d, want 0, or a positive number with a Set", t.Concurrency)
	case t.NoAvoidance && t.Set == "":
		problem = "its NoAvoidance needs a Set"
	case slices.ContainsFunc(t.Upgrades, isInvalidUpgrade):
		problem = fmt.Sprintf("its Upgrades are %q, want one protocol in each, such as tcp or SPDY/3.1, and not h2c", t.Upgrades)
	case t.IdleTimeout != 0 && t.IdleTimeout < time.Millisecond:
		problem = fmt.Sprintf("its IdleTimeout is %s, want at least 1ms, or 0 for that of the Config", t.IdleTimeout)
	case t.Port == "":
		problem = "it needs a Port"
	case len(validation.IsDNS1123Label(t.Port)) > 0: // it may come from the client
		return errNoPort
	default:
		return nil
	}
	return final(errMisconfigured, errors.New("the route has returned an invalid Target: "+problem))
}

// isFromAPI reports whether unit has the Go type of the gateway's kind, and a UID.
func (g *Gateway) isFromAPI(unit kind.Instance) bool {
	return reflect.TypeOf(unit) == g.kind.GoType() && !reflect.ValueOf(unit).IsNil() && unit.GetUID() != ""
}

// isOwnKind distinguishes kinds that share a Go type. An object may lack its apiVersion and kind.
func (g *Gateway) isOwnKind(unit kind.Instance) bool {
	gvk := unit.GetObjectKind().GroupVersionKind()
	return gvk.Kind == "" || gvk.GroupKind() == g.kind.GroupVersionKind().GroupKind()
}
