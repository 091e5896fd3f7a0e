package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	upstreamAddr = "127.0.0.1:5302"
	dnsClients   = 32
	headerSize   = 12
	typeA        = "\x00\x01\x00\x01" // and class IN
)

const corefile = `.:5301 {
	bind 127.0.0.1
	errors
	kubernetes cluster.local in-addr.arpa ip6.arpa {
		kubeconfig %s keelson
		pods insecure
		fallthrough in-addr.arpa ip6.arpa
		ttl 30
	}
	forward . ` + upstreamAddr + ` {
		max_concurrent 1000
	}
	cache 30
	loadbalance
}
`

func dnsAddr(side int) string { return "127.0.0.1:" + strconv.Itoa(5300+side) }

// outsideIP is the upstream's answer for every name.
func outsideIP() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, 1}) }

// question returns a name, and the address that it must resolve to.
type question func(r *rand.Rand) (string, netip.Addr)

func compareDNS(ctx context.Context, c *cluster, o options, b *strings.Builder) (err error) {
	if err := header(ctx, b, "CoreDNS", o.coreDNS); err != nil {
		return err
	}
	upstream, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(upstreamAddr)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	go serveUpstream(upstream)
	service := func(i int) (string, netip.Addr) { return serviceName(i) + ".default.svc.cluster.local", clusterIP(i) }
	var servers [2]*server
	for _, side := range sides(o.coreDNS, 0) {
		if side == 0 {
			servers[side], err = startMember("DNS", c.kubeconfig)
		} else {
			servers[side], err = startPeer(ctx, o.coreDNS, "-conf", filepath.Join(c.dir, "Corefile"), fmt.Sprintf(corefile, c.kubeconfig))
		}
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, servers[side].stop()) }()
		last := func(*rand.Rand) (string, netip.Addr) { return service(c.services - 1) }
		for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
			if _, err = servers[side].ask(ctx, side, 0, last); err == nil {
				break
			} else if time.Now().After(deadline) || ctx.Err() != nil || servers[side].exited() {
				return err
			}
		}
	}
	if o.profile != "" {
		if err := servers[0].member.RPC.Call("Member.Profile", o.profile, &struct{}{}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, servers[0].member.RPC.Call("Member.Profile", "", &struct{}{})) }()
	}
	for _, row := range []struct {
		name string
		next question
	}{
		{"cluster names", func(r *rand.Rand) (string, netip.Addr) { return service(r.IntN(c.services)) }},
		{"cached names", func(r *rand.Rand) (string, netip.Addr) {
			return strconv.Itoa(r.IntN(1000)) + ".example.test", outsideIP()
		}},
		{"forwarded names", func(r *rand.Rand) (string, netip.Addr) {
			return strconv.FormatUint(r.Uint64(), 36) + ".other.test", outsideIP()
		}},
	} {
		var samples comparison
		for round := range o.rounds + 1 {
			for _, side := range sides(o.coreDNS, round) {
				s, err := servers[side].ask(ctx, side, o.duration, row.next)
				if err != nil {
					return fmt.Errorf("network: %s: %w", row.name, err)
				}
				if round > 0 { // the first one fills the caches
					samples[side] = append(samples[side], s)
				}
			}
		}
		samples.line(b, row.name+", queries a second", measure.Number, measure.Sample.Rate)
		samples.line(b, row.name+", CPU time a query", measure.Span, measure.Sample.PerOp)
	}
	return nil
}

// serveUpstream answers every query with outsideIP, at as little cost as possible.
func serveUpstream(conn *net.UDPConn) {
	for buf := make([]byte, 1500); ; {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		end := headerSize + bytes.IndexByte(buf[min(n, headerSize):n], 0) + 1 + len(typeA)
		copy(buf[2:], "\x81\x80\x00\x01\x00\x01\x00\x00\x00\x00") // a response with one question and one answer
		resp := append(buf[:end], "\xc0\x0c"+typeA+"\x00\x00\x00\x3c\x00\x04"...)
		_, _ = conn.WriteToUDPAddrPort(append(resp, outsideIP().AsSlice()...), from) // the client reports a loss
	}
}

// ask sends queries for a while, at least one from each client, and fails on a missing or wrong answer.
func (s *server) ask(ctx context.Context, side int, d time.Duration, next question) (sample measure.Sample, err error) {
	var conns [dnsClients]net.Conn
	var bufs [dnsClients][512]byte
	for i := range conns {
		if conns[i], err = new(net.Dialer).DialContext(ctx, "udp", dnsAddr(side)); err != nil {
			return sample, err
		}
		defer func() { err = errors.Join(err, conns[i].Close()) }()
		if err := conns[i].SetDeadline(time.Now().Add(d + 10*time.Second)); err != nil {
			return sample, err
		}
	}
	before, err := s.cpu()
	if err != nil {
		return sample, err
	}
	sample, err = measure.Drive(ctx, dnsClients, d, 64, func(_ context.Context, i int, r *rand.Rand) error {
		name, want := next(r)
		id := uint16(r.Uint32())
		query := append(binary.BigEndian.AppendUint16(bufs[i][:0], id), "\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00"...)
		for label := range strings.SplitSeq(name, ".") {
			query = append(append(query, byte(len(label))), label...)
		}
		if _, err := conns[i].Write(append(query, "\x00"+typeA...)); err != nil {
			return err
		}
		n, err := conns[i].Read(bufs[i][:])
		if resp, ip := bufs[i][:n], want.As4(); err == nil && (!bytes.HasSuffix(resp, ip[:]) || binary.BigEndian.Uint16(resp) != id) {
			return fmt.Errorf("%s: the response for %s is %x, want the address %s", dnsAddr(side), name, resp, want)
		}
		return err
	})
	after, failed := s.cpu()
	sample.CPU = after - before
	return sample, errors.Join(err, failed)
}
