package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"net"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/certs/trust"
)

const (
	spareConnections = 1000 // for joins, members and the administrator
	filesPerAgent    = 6    // in its generator: connections, the lock and logs
	spareFiles       = 200  // of a member, besides connections
	joinAttempts     = 10
)

// Generator is the role of a load generator, which runs agents.
type Generator struct {
	cfg       GeneratorConfig
	trunks    map[string]*trunkDialer // by the address of the API
	roots     *x509.CertPool
	connected atomic.Int64
	open      atomic.Int64 // connections
	retried   atomic.Int64 // joins
}

// GeneratorConfig describes a Generator.
type GeneratorConfig struct {
	Dir         string
	Members     []MemberConfig
	Credentials Credentials
	Timeout     time.Duration
	Generators  int // how many there are
}

// Configure must be called before Join.
func (g *Generator) Configure(cfg GeneratorConfig, _ *none) error { //nolint:unparam // net/rpc requires the error
	debug.SetGCPercent(50) // the agents need more memory than their control plane
	g.cfg, g.trunks = cfg, map[string]*trunkDialer{}
	g.roots = trust.PoolOf(trust.ParseCertificates(cfg.Credentials.Admin.CAData))
	for _, m := range cfg.Members {
		if m.Trunks != "" {
			g.trunks[m.API] = &trunkDialer{address: m.Trunks, backlog: backlog / cfg.Generators}
		}
	}
	return nil
}

// SpareCPU makes the process collect garbage less often, since it shares its CPUs with the control plane. That takes as much memory as a
// member.
func (g *Generator) SpareCPU(none, *none) error { //nolint:unparam // net/rpc requires the error
	debug.SetGCPercent(200)
	runtime.GC()
	return nil
}

// Join joins and starts the agent with a number.
func (g *Generator) Join(number int, _ *none) error {
	return g.retryJoin(machineName(number), func() error { return g.join(number) })
}

// retryJoin does what a service manager would. A join fails if the control plane is too busy to respond to its first request.
func (g *Generator) retryJoin(name string, join func() error) error {
	for attempt := 1; ; attempt++ {
		err := join()
		if err == nil || attempt == joinAttempts {
			return err
		}
		g.retried.Add(1)
		log.Printf("%s joins again: %v", name, err)
		time.Sleep(retryDelay)
	}
}

func (g *Generator) join(number int) error {
	var servers []string
	for _, m := range g.cfg.Members {
		servers = append(servers, "https://"+m.API)
	}
	m := newMachine(machineName(number))
	a, err := agent.Join(context.Background(), agent.Config{
		Servers: servers, CAHash: g.cfg.Credentials.CAHash, Token: g.cfg.Credentials.AgentToken,
		DataDir: filepath.Join(g.cfg.Dir, m.Name), Kind: machines.Kind(), Object: m, Dial: (&agentDialer{generator: g, number: number}).dial,
		Runners: []agent.AnyRunner{agent.Runner[*job]{Kind: jobs, Run: runJob}}, PortRange: portRange(number),
	})
	if err == nil {
		background(m.Name, a.Run)
	}
	return err
}

// Simulate registers and starts a simulated agent.
func (g *Generator) Simulate(issued Issued, _ *none) error {
	cert, err := tls.X509KeyPair(issued.Certificate, issued.Key)
	if err != nil {
		return err
	}
	s := &simulated{
		id: issued.ID, at: issued.Number, dialer: agentDialer{generator: g, number: issued.Number}, timeout: g.cfg.Timeout,
		tls: &tls.Config{ServerName: trust.ServerName, RootCAs: g.roots, Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2"}},
	}
	for _, m := range g.cfg.Members {
		s.servers = append(s.servers, m.API)
	}
	err = g.retryJoin(s.id.Name, func() error {
		err := s.register(context.Background())
		s.leaveIfFailed(err)
		return err
	})
	if err == nil {
		background(s.id.Name, s.run)
	}
	return err
}

func runJob(ctx context.Context, t *agent.Task[*job]) error {
	if t.Unit.Spec.Serves {
		return serveJob(t)
	}
	if t.Unit.Spec.Resident {
		<-ctx.Done()
	}
	return nil
}

// Connected counts the agents that have a connection.
func (g *Generator) Connected(_ none, n *int) error { //nolint:unparam // net/rpc requires the error
	*n = int(g.connected.Load())
	return nil
}

// Extra counts the agents' connections beyond the first of each.
func (g *Generator) Extra(_ none, n *int) error { //nolint:unparam // net/rpc requires the error
	*n = int(g.open.Load() - g.connected.Load())
	return nil
}

// Retried counts the joins that failed and were repeated.
func (g *Generator) Retried(_ none, n *int) error { //nolint:unparam // net/rpc requires the error
	*n = int(g.retried.Load())
	return nil
}

// agentDialer opens and counts the connections of one agent.
type agentDialer struct {
	generator *Generator
	number    int
	open      atomic.Int64
}

func (d *agentDialer) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	if trunk := d.generator.trunks[address]; trunk != nil {
		conn, err = trunk.dial(ctx)
	} else {
		// With one source address for all agents, the kernel runs out of ports when they reconnect.
		source := &net.TCPAddr{IP: net.IPv4(127, 255, byte(d.number>>7), 1+byte(d.number%128))}
		conn, err = (&net.Dialer{LocalAddr: source}).DialContext(ctx, network, address)
	}
	if err != nil {
		return nil, err
	}
	return &countedConn{Conn: conn, dialer: d}, nil
}

// countedConn counts from the server's first byte until it is closed, so not while it waits to be accepted.
type countedConn struct {
	net.Conn
	dialer *agentDialer

	mu              sync.Mutex
	counted, closed bool
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 && !c.counted && !c.closed {
		c.counted = true
		c.dialer.generator.open.Add(1)
		if c.dialer.open.Add(1) == 1 {
			c.dialer.generator.connected.Add(1)
		}
	}
	return n, err
}

func (c *countedConn) Close() error {
	c.mu.Lock()
	if c.counted && !c.closed {
		c.dialer.generator.open.Add(-1)
		if c.dialer.open.Add(-1) == 0 {
			c.dialer.generator.connected.Add(-1)
		}
	}
	c.closed = true
	c.mu.Unlock()
	return c.Conn.Close()
}
