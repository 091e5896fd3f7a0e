package etcdapi

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// maxConnections is what a Config.MaxConnections of zero means.
	maxConnections = 10_000
	// maxRefusals bounds the connections that are told why they are refused. Others are closed at once.
	maxRefusals = 100
)

// connections counts those of clients, to gRPC and HTTP together.
type connections struct {
	limit                          int64
	open, taken, refusing, refused atomic.Int64
}

// enter counts a connection, until it is closed. Without room for it, it reports false.
func (c *connections) enter(conn net.Conn) (net.Conn, bool) {
	if c.open.Add(1) > c.limit {
		c.open.Add(-1)
		c.refused.Add(1)
		return conn, false
	}
	c.taken.Add(1)
	return &counted{Conn: conn, in: c}, true
}

// counted is a connection that is counted.
type counted struct {
	net.Conn
	in   *connections
	once sync.Once
}

// Close implements net.Conn.
func (c *counted) Close() error {
	c.once.Do(func() { c.in.open.Add(-1) })
	return c.Conn.Close()
}

// CloseWrite has the other end read to the end while it may still be read from.
func (c *counted) CloseWrite() error { return closeWrite(c.Conn) }

func closeWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// refuse tells a client that there are too many, in what it speaks, and closes the connection.
func (d *door) refuse(raw net.Conn) {
	defer func() { _ = raw.Close() }()
	defer d.connections.refusing.Add(-1)
	if d.connections.refusing.Add(1) > maxRefusals {
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, greetTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()
	to, conn, err := d.recognize(ctx, raw)
	if err != nil {
		return
	}
	why := fmt.Sprintf("this member has %d connections of clients, and no more are allowed: share them, or turn to another member", d.connections.limit)
	if to == d.grpc {
		err = refuseCall(conn, why)
	} else {
		err = refuseRequest(conn, why)
	}
	if err == nil && closeWrite(conn) == nil {
		_, _ = io.Copy(io.Discard, conn) // what is unread when it is closed would take the answer away
	}
}

// refuseRequest responds to the first request on a connection of HTTP/1 with 503. It reads the request's header first, because clients
// such as net/http discard a connection on which a response arrives before they have sent a request.
func refuseRequest(conn io.ReadWriter, why string) error {
	if _, err := http.ReadRequest(bufio.NewReader(io.LimitReader(conn, maxHeadBytes))); err != nil {
		return err
	}
	const response = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s"
	_, err := fmt.Fprintf(conn, response, len(why), why)
	return err
}

// refuseCall answers the first call on a connection of HTTP/2 (RFC 9113) with Unavailable, after which clients turn to
// another server, and says that there will be no other answer.
func refuseCall(conn io.ReadWriter, why string) error {
	const (
		headers, settings, goAway = 1, 4, 7
		endStream, endHeaders     = 1, 4
		clientPreface             = len("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
		largestFrame              = 16 << 10
	)
	frame := func(kind, flags byte, stream uint32, content []byte) []byte {
		p := binary.BigEndian.AppendUint32(nil, uint32(len(content))<<8|uint32(kind))
		return append(binary.BigEndian.AppendUint32(append(p, flags), stream), content...)
	}
	if _, err := conn.Write(frame(settings, 0, 0, nil)); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, conn, int64(clientPreface)); err != nil {
		return err
	}
	for {
		var head [9]byte
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			return err
		}
		size, stream := binary.BigEndian.Uint32(head[:])>>8, binary.BigEndian.Uint32(head[5:])
		if size > largestFrame {
			return errors.New("a frame is too large")
		}
		if _, err := io.CopyN(io.Discard, conn, int64(size)); err != nil {
			return err
		}
		if head[3] != headers {
			continue
		}
		block := []byte{0x88} // :status 200, which RFC 7541 has in a table; the others are spelled
		for _, field := range [][2]string{{"content-type", "application/grpc"}, {"grpc-status", "14"}, {"grpc-message", why}} {
			block = append(block, 0)
			for _, text := range field {
				if len(text) >= 127 { // the first seven bits, and then the rest
					block = binary.AppendUvarint(append(block, 127), uint64(len(text)-127))
				} else {
					block = append(block, byte(len(text)))
				}
				block = append(block, text...)
			}
		}
		last := binary.BigEndian.AppendUint64(nil, uint64(stream)<<32) // and no error
		_, err := conn.Write(append(frame(headers, endStream|endHeaders, stream, block), frame(goAway, 0, 0, last)...))
		return err
	}
}

func (s *Server) metrics() (open, taken, refused *prometheus.Desc) {
	const name = "keelson_etcdapi_connections"
	return prometheus.NewDesc(name, "Connections of clients that are open, over gRPC and HTTP.", nil, nil),
		prometheus.NewDesc(name+"_total", "Connections of clients that were taken.", nil, nil),
		prometheus.NewDesc(name+"_refused_total", "Connections that were refused because there were too many.", nil, nil)
}

// Describe implements prometheus.Collector.
func (s *Server) Describe(to chan<- *prometheus.Desc) {
	open, taken, refused := s.metrics()
	to <- open
	to <- taken
	to <- refused
}

// Collect implements prometheus.Collector.
func (s *Server) Collect(to chan<- prometheus.Metric) {
	open, taken, refused := s.metrics()
	c := &s.connections
	to <- prometheus.MustNewConstMetric(open, prometheus.GaugeValue, float64(c.open.Load()))
	to <- prometheus.MustNewConstMetric(taken, prometheus.CounterValue, float64(c.taken.Load()))
	to <- prometheus.MustNewConstMetric(refused, prometheus.CounterValue, float64(c.refused.Load()))
}
