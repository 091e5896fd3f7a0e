package etcdapi

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

const (
	// greetTime bounds what a client may take for its TLS handshake and its first bytes, and a request's head.
	greetTime = 10 * time.Second
	// drainTime is how long calls that are under way may take when Serve ends.
	drainTime = 5 * time.Second
	// maxHeadBytes bounds the head of an HTTP request.
	maxHeadBytes = 16 << 10
	// maxStreams and maxMetadataBytes bound the concurrent calls of a connection and the headers of a call.
	maxStreams       = 10_000
	maxMetadataBytes = 64 << 10
)

// ErrServed says that a Server serves or has served already, or was closed.
var ErrServed = errors.New("etcdapi: a Server serves once")

// Serve serves the gRPC services, and beside them over HTTP what ServeHTTP says, on one listener, as etcd does. It
// closes the listener, and returns nil when ctx has ended and all calls with it: they get a few seconds. A Server
// serves once; after that, or after Close, it fails with ErrServed.
//
// tlsConfig has the certificate and, for certificates of clients, ClientAuth and ClientCAs. Nil means no TLS. The calls go
// through google.golang.org/grpc's server, which gets limits on messages, headers and concurrent calls, a keepalive
// policy that tolerates etcd's clients, and then opts.
//
// If other machines can reach the listener, tlsConfig must verify the clients' certificates, unless Config.AllowAnonymous is set.
func (s *Server) Serve(ctx context.Context, l net.Listener, tlsConfig *tls.Config, opts ...grpc.ServerOption) error {
	at, isTCP := l.Addr().(*net.TCPAddr)
	exposed := isTCP && !at.IP.IsLoopback()
	if exposed && !verifiesClients(tlsConfig) && !s.cfg.AllowAnonymous {
		err := fmt.Errorf("etcdapi: any client that reaches %s could read and change all data: "+
			"require client certificates with tls.RequireAndVerifyClientCert, or set Config.AllowAnonymous", l.Addr())
		return errors.Join(err, l.Close())
	}
	if s.ended() || s.served.Swap(true) {
		return errors.Join(ErrServed, l.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	calls := s.grpcServer(ctx, opts)
	web := &http.Server{
		Handler: s, ReadHeaderTimeout: greetTime, IdleTimeout: time.Minute, MaxHeaderBytes: maxHeadBytes, Protocols: new(http.Protocols),
	}
	web.Protocols.SetHTTP1(true)

	d := newDoor(ctx, l, tlsConfig, &s.connections)
	var running sync.WaitGroup
	var failed error
	running.Go(func() {
		failed = d.accept()
		cancel()
	})
	running.Go(func() { _ = calls.Serve(d.grpc) }) // they end when they are stopped
	running.Go(func() { _ = web.Serve(d.web) })
	<-ctx.Done()
	err := s.Close()
	late := time.AfterFunc(drainTime, calls.Stop)
	calls.GracefulStop()
	late.Stop()
	draining, done := context.WithTimeout(context.WithoutCancel(ctx), drainTime)
	defer done()
	if web.Shutdown(draining) != nil {
		err = errors.Join(err, web.Close())
	}
	d.close()
	running.Wait()
	return errors.Join(err, failed)
}

// verifiesClients reports whether a configuration, which may be nil, checks each client's certificate or leaves that to a function.
func verifiesClients(c *tls.Config) bool {
	switch {
	case c == nil:
		return false
	case c.ClientAuth == tls.RequireAnyClientCert:
		return c.VerifyPeerCertificate != nil || c.VerifyConnection != nil
	}
	return c.ClientAuth == tls.RequireAndVerifyClientCert || c.GetConfigForClient != nil
}

// grpcServer returns the server of the gRPC services. Its handshakes are canceled with ctx.
func (s *Server) grpcServer(ctx context.Context, opts []grpc.ServerOption) *grpc.Server {
	server := grpc.NewServer(append([]grpc.ServerOption{
		grpc.MaxRecvMsgSize(s.maxMessage()), grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(maxStreams), grpc.MaxHeaderListSize(maxMetadataBytes), grpc.ConnectionTimeout(greetTime),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 2 * time.Hour, Timeout: 20 * time.Second}),
		grpc.Creds(greeted{insecure.NewCredentials(), ctx}),
	}, opts...)...)
	s.Register(server)
	return server
}

// greeted lets gRPC take connections whose TLS handshake is done, and others without TLS.
type greeted struct {
	credentials.TransportCredentials
	serving context.Context
}

// ServerHandshake implements credentials.TransportCredentials.
func (g greeted) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	first, err := g.readPreface(conn)
	if err != nil {
		return nil, nil, err
	}
	replayed := &peeked{Conn: conn, first: first}
	secured, ok := conn.(*tls.Conn)
	if !ok {
		return g.TransportCredentials.ServerHandshake(replayed)
	}
	return replayed, credentials.TLSInfo{
		State:          secured.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

// readPreface reads the client's preface with its SETTINGS frame (RFC 9113, section 3.4), and gives up when Serve stops.
// gRPC would wait for it before it drains any connection, so one stalled client would cost all others their graceful stop.
func (g greeted) readPreface(conn net.Conn) ([]byte, error) {
	const magicBytes, frameHeaderBytes, maxFrameBytes = 24, 9, 16 << 10
	defer context.AfterFunc(g.serving, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	head := make([]byte, magicBytes+frameHeaderBytes)
	if _, err := io.ReadFull(conn, head); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[magicBytes:]) >> 8
	settings := make([]byte, min(size, maxFrameBytes)) // gRPC rejects a larger frame
	_, err := io.ReadFull(conn, settings)
	return append(head, settings...), err
}

// Clone implements credentials.TransportCredentials.
func (g greeted) Clone() credentials.TransportCredentials {
	return greeted{g.TransportCredentials.Clone(), g.serving}
}
