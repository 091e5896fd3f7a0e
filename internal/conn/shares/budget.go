package shares

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// The memory that the server holds for a client, in bytes of heap and stack.
const (
	requestCost    = 28 << 10  // a request or a quiet watch, without its headers and body
	deepStackCost  = 16 << 10  // what stack.GrowFor adds for a request with a body
	connectionCost = 48 << 10  // with TLS
	relayCost      = 160 << 10 // the buffers and the second connection of a stream that is passed on
	responseCost   = 1 << 20   // a response whose size is not known yet

	streamWindow = 128 << 10 // of a request's body that HTTP/2 buffers before the handler reads it
)

// logInterval is the minimum time between two log entries about one pool.
const logInterval = 10 * time.Second

// Config holds the limits of a Budget.
type Config struct {
	Memory      int64 // the memory limit of the process, in bytes
	Connections int   // how many the server may have

	LiveHeap func() int64 // nil means the value that the Go runtime reports
	Logger   *zap.Logger  // nil means no logging
}

// Budget limits the resources that the clients of one server may hold. It is a prometheus.Collector.
type Budget struct {
	cfg   Config
	hits  *prometheus.CounterVec
	usage *prometheus.Desc

	mu                      sync.Mutex
	streams, machineStreams *pool
	gatewayDials            *pool
	requests, rejections    *pool
	responses               *pool
	connections             *pool
	waiting                 map[string]*list.List // of *Claim that wait for responses, by account
	logged                  map[string]time.Time  // by the name of the limit
}

// New returns a Budget of an eighth of the memory. The streams of nodes and agents, whose number an administrator decides, may have another
// quarter. The dials of gateways are part of the quarter for streams to machines, and this pool also covers those that wait for a unit.
func New(cfg Config) *Budget {
	if cfg.LiveHeap == nil {
		cfg.LiveHeap = liveHeap
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	unit := cfg.Memory / 128 // the pools have 13 of the 16, and idle connections have 3
	reserve := min(max(cfg.Connections/8, 1), 256)
	b := &Budget{
		cfg:            cfg,
		streams:        newPool("watches", 6*unit),
		machineStreams: newPool("node_watches", cfg.Memory/4),
		gatewayDials:   newPool("gateway_dials", cfg.Memory/4),
		requests:       newPool("requests", 2*unit),
		responses:      newPool("responses", 2*unit),
		rejections:     newPool("rejections", 3*unit),
		connections:    newPool("connections", int64(max(1, cfg.Connections-reserve))),
		waiting:        map[string]*list.List{},
		logged:         map[string]time.Time{},
		hits: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "keelson_client_limit_hits_total", Help: "Number of requests and connections that were rejected or ended because of a limit.",
		}, []string{"limit"}),
		usage: prometheus.NewDesc("keelson_client_limit_usage_ratio", "Fraction of a limit that clients hold.", []string{"limit"}, nil),
	}
	b.machineStreams.share = b.streams.share
	return b
}

// Serve makes server, which must be configured otherwise, observe the budget. It returns the listener to serve, which takes over inner.
func (b *Budget) Serve(server *http.Server, inner net.Listener) net.Listener {
	l := NewListener(inner, b.cfg.Connections)
	idle := b.cfg.Memory / 128 * 3
	l.idle.limit, l.grace = max(idle/connectionCost, 1), handshakeGrace
	l.large = make(chan struct{}, max(idle/(2<<20), 2))
	l.evicted = func(owner string) { b.report("idle_connections", owner) }
	server.Handler = b.Handler(server.Handler)
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, accepted(c))
	}
	server.HTTP2 = &http.HTTP2Config{
		MaxReadFrameSize:          16 << 10, // a connection keeps a buffer of the largest frame that it has read
		MaxReceiveBufferPerStream: streamWindow,
		// Requests that wait for their turn must not use up the window of those that are served.
		MaxReceiveBufferPerConnection: 4<<20 - 1,
		WriteByteTimeout:              time.Minute,
		// No table, since 0 means the default. Each response has a new Audit-Id, and these would fill 10 kB on every connection.
		MaxEncoderHeaderTableSize: 1,
	}
	return l
}

// evict ends the holders that pool.take has displaced. The caller does not hold mu.
func (b *Budget) evict(all []eviction) {
	for _, e := range all {
		b.report(e.pool, e.account)
		e.holder.evict()
	}
}

// report counts that a client has hit a limit, and logs it unless it has just done so. The caller does not hold mu.
func (b *Budget) report(limit, client string) {
	b.hits.WithLabelValues(limit).Inc()
	b.mu.Lock()
	due := time.Since(b.logged[limit]) >= logInterval
	if due {
		b.logged[limit] = time.Now()
	}
	b.mu.Unlock()
	if due {
		b.cfg.Logger.Warn("a client has reached a limit; if it needs more, raise the memory limit, or MaxConnections and the limit on open files",
			zap.String("limit", limit), zap.String("client", client))
	}
}

// memoryIsShort reports whether the live heap leaves too little of the memory limit for garbage and stacks.
func (b *Budget) memoryIsShort() bool { return b.cfg.LiveHeap() > b.cfg.Memory/3*2 }

func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// Describe implements prometheus.Collector.
func (b *Budget) Describe(ch chan<- *prometheus.Desc) {
	b.hits.Describe(ch)
	ch <- b.usage
}

// Collect implements prometheus.Collector.
func (b *Budget) Collect(ch chan<- prometheus.Metric) {
	for _, p := range []*pool{b.streams, b.machineStreams, b.gatewayDials, b.requests, b.responses, b.rejections, b.connections} {
		b.mu.Lock()
		ratio := float64(p.used) / float64(p.limit)
		b.mu.Unlock()
		b.hits.WithLabelValues(p.name) // a series that starts at 0 shows its first increase
		ch <- prometheus.MustNewConstMetric(b.usage, prometheus.GaugeValue, ratio, p.name)
	}
	b.hits.Collect(ch)
}
