package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// kubeProxyConfig leaves the machine's connection tracking limits alone: they are not confined to a network namespace.
const kubeProxyConfig = `apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clientConnection: {kubeconfig: %q}
hostnameOverride: ` + nodeName + `
clusterCIDR: ` + podCIDR + `
oomScoreAdj: 0
conntrack: {maxPerCore: 0}
nftables: {minSyncPeriod: 1ms, syncPeriod: 1h}
`

func compareProxies(ctx context.Context, c *cluster, o options, b *strings.Builder) (err error) {
	if err := header(ctx, b, "kube-proxy", o.kubeProxy); err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp4", ":"+strconv.Itoa(endpointPort))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, listener.Close()) }()
	go serveEndpoints(listener)
	var first, change comparison
	for round := range o.rounds {
		for _, side := range sides(o.kubeProxy, round) {
			f, ch, err := measureProxy(ctx, c, o, side)
			if err != nil {
				return err
			}
			first[side], change[side] = append(first[side], f), append(change[side], ch)
		}
	}
	median := func(s measure.Sample) float64 { return float64(s.P50) }
	first.line(b, "first sync", measure.Span, median)
	first.line(b, "first sync, CPU time", measure.Span, measure.Sample.PerOp)
	change.line(b, "endpoint change", measure.Span, median)
	change.line(b, "endpoint change, CPU time", measure.Span, measure.Sample.PerOp)
	return nil
}

// serveEndpoints stands for all endpoints: it tells each client which address the connection arrived at.
func serveEndpoints(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, conn.LocalAddr().String()) // the client tries again
		_ = conn.Close()
	}
}

func measureProxy(ctx context.Context, c *cluster, o options, side int) (first, change measure.Sample, err error) {
	if err := run(ctx, "nft", "flush", "ruleset"); err != nil {
		return first, change, err
	}
	begin := time.Now()
	var s *server
	if side == 0 {
		s, err = startMember("Proxy", c.kubeconfig)
	} else {
		s, err = startPeer(ctx, o.kubeProxy, "--config", filepath.Join(c.dir, "kube-proxy.yaml"), fmt.Sprintf(kubeProxyConfig, c.kubeconfig))
	}
	if err != nil {
		return first, change, err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	if err := s.awaitEndpoint(ctx, c.services-1, address(128, c.services-1), 10*time.Millisecond); err != nil {
		return first, change, err
	}
	first = measure.Sample{Ops: 1, P50: time.Since(begin)}
	if first.CPU, err = s.awaitIdle(ctx); err != nil {
		return first, change, err
	}
	var times []time.Duration
	for n := range o.changes {
		i, begin := n*c.services/o.changes, time.Now()
		to, err := c.moveEndpoint(ctx, i)
		if err == nil {
			err = s.awaitEndpoint(ctx, i, to, time.Millisecond)
		}
		times = append(times, time.Since(begin))
		if err == nil {
			change.CPU, err = s.awaitIdle(ctx)
		}
		if err != nil {
			return first, change, err
		}
	}
	return first, measure.Sample{Ops: o.changes, P50: measure.Median(times), CPU: change.CPU - first.CPU}, nil
}

// awaitEndpoint connects to the ith Service until it reaches an endpoint. Without a rule, the connection is refused at once.
func (s *server) awaitEndpoint(ctx context.Context, i int, want netip.Addr, every time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	service := netip.AddrPortFrom(clusterIP(i), servicePort).String()
	for ctx.Err() == nil && !s.exited() {
		if conn, err := (&net.Dialer{Timeout: 200 * time.Millisecond}).DialContext(ctx, "tcp", service); err == nil {
			got, _ := io.ReadAll(conn) // a failure counts as another endpoint
			_ = conn.Close()
			if string(got) == netip.AddrPortFrom(want, endpointPort).String() {
				return nil
			}
		}
		time.Sleep(every)
	}
	return errors.Join(fmt.Errorf("network: %s does not lead to %s", service, want), ctx.Err())
}

func (s *server) exited() bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid))
	return err != nil || strings.Contains(string(stat), ") Z ")
}

// awaitIdle waits until the process has no child and uses next to no CPU, and returns its CPU time.
func (s *server) awaitIdle(ctx context.Context) (time.Duration, error) {
	for before := time.Duration(0); ; time.Sleep(100 * time.Millisecond) {
		busy := s.hasChild()
		now, err := s.cpu()
		if err = errors.Join(err, ctx.Err()); err != nil || (!busy && now-before < time.Millisecond) {
			return now, err
		}
		before = now
	}
}

func (s *server) hasChild() bool {
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		stat, _ := os.ReadFile(file) // the process may be gone
		if fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])); len(fields) > 1 && fields[1] == strconv.Itoa(s.pid) {
			return true
		}
	}
	return false
}
