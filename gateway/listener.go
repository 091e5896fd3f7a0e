package gateway

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/internal/conn/shares"
)

const (
	headerTimeout = 30 * time.Second // it includes the TLS handshake, during which a certificate may be ordered
	idleTimeout   = 2 * time.Minute  // longer than the minute for which load balancers commonly keep a connection
	cancelTimeout = time.Second      // for handlers to return once their requests are canceled
)

// listener serves one address of a Server.
type listener struct {
	socket       *shares.PublicListener
	stallTimeout time.Duration // not positive means none
	server       *http.Server
	handler      http.Handler
	log          *zap.Logger // sampled, since any client can cause its entries

	stopping atomic.Bool // tells HTTP/1 clients to close their connections, since a request can be lost when drain closes one

	mu       sync.Mutex
	closed   bool // no new handler may start
	handlers sync.WaitGroup
}

type connKey struct{}

func newListener(socket net.Listener, limits shares.PublicConfig, stallTimeout time.Duration, logger *zap.Logger) *listener {
	sample := zap.WrapCore(func(core zapcore.Core) zapcore.Core { return zapcore.NewSamplerWithOptions(core, time.Minute, 10, 0) })
	l := &listener{stallTimeout: stallTimeout, log: logger.WithOptions(sample)}
	limits.Evicted = func(limit string) {
		l.log.Warn("disconnecting a waiting client at a limit; if clients need more, raise the memory limit, or MaxConnections and the "+
			"limit on open files", zap.String("limit", limit), zap.Stringer("address", socket.Addr()))
	}
	limits.Full = func() {
		l.log.Warn("new clients wait, because all connections have a request; raise MaxConnections and the limit on open files",
			zap.Int("connections", limits.Connections), zap.Stringer("address", socket.Addr()))
	}
	l.socket = shares.NewPublicListener(socket, limits)

	l.server = &http.Server{
		ReadHeaderTimeout:   headerTimeout,
		MaxHeaderBytes:      limits.HeaderBytes,
		MaxHeaderValueCount: maxHeaderFields,
		HTTP2: &http.HTTP2Config{
			MaxReadFrameSize:              16 << 10, // a connection keeps a buffer of its largest frame
			MaxReceiveBufferPerConnection: receiveWindow,
		},
		ConnState:   l.socket.ConnState,
		IdleTimeout: idleTimeout,
		Protocols:   new(http.Protocols),
		ErrorLog:    log.New(serverLog{log: l.log}, "", 0),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			ctx = context.WithValue(ctx, uploadsKey{}, new(uploads))
			return context.WithValue(l.socket.ConnContext(ctx, conn), connKey{}, conn)
		},
	}
	l.server.Protocols.SetHTTP1(true)
	l.server.Protocols.SetHTTP2(true)
	l.server.Protocols.SetUnencryptedHTTP2(true)
	return l
}

// limitRequests restricts the requests of an address that serves neither uploads nor streams.
func (l *listener) limitRequests() {
	l.server.ReadTimeout, l.server.WriteTimeout = headerTimeout, time.Minute
}

// serve accepts connections until drain is called. When ctx is canceled, it closes all that remain, and briefly waits for their
// handlers.
func (l *listener) serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.server.BaseContext = func(net.Listener) context.Context { return ctx }
	l.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !l.admit() {
			panic(http.ErrAbortHandler)
		}
		defer l.handlers.Done()
		if r.ProtoMajor == 1 && r.Header["Upgrade"] != nil { // http.Server forgets a connection that is hijacked
			conn := r.Context().Value(connKey{}).(net.Conn)
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		} else if r.ProtoMajor == 1 && l.stopping.Load() {
			w.Header().Set("Connection", "close")
		}
		l.serveGuarded(w, r)
	})
	var closing sync.WaitGroup
	closing.Go(func() {
		<-ctx.Done()
		l.close()
	})
	err := l.accept()
	if errors.Is(err, http.ErrServerClosed) {
		err = nil
	} else {
		cancel()
	}
	closing.Wait()
	return err
}

func (l *listener) accept() error {
	defer l.socket.Close() // ServeTLS can fail before it owns the socket
	if l.server.TLSConfig != nil {
		return l.server.ServeTLS(l.socket, "", "")
	}
	return l.server.Serve(l.socket)
}

func (l *listener) admit() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.handlers.Add(1)
	}
	return !l.closed
}

// drain stops accepting connections, and waits for the requests on those that are not upgraded.
func (l *listener) drain(timeout time.Duration) {
	// Each Shutdown sends GOAWAY only on the HTTP/2 connections that have finished their handshake by then.
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(context.Background(), min(time.Second, time.Until(deadline)))
		err := l.server.Shutdown(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return
		}
	}
	l.log.Warn("cutting off the requests that have not finished", zap.Duration("timeout", timeout))
}

func (l *listener) close() {
	_ = l.server.Close() // its error is that of closing the socket
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	returned := make(chan struct{})
	go func() {
		l.handlers.Wait()
		close(returned)
	}()
	select {
	case <-returned:
	case <-time.After(cancelTimeout):
		l.log.Warn("stopping although a handler is still running: it ignores the cancellation of its request's context")
	}
}

// serverLog receives the messages of an http.Server.
type serverLog struct{ log *zap.Logger }

func (s serverLog) Write(line []byte) (int, error) {
	message := strings.TrimSpace(string(line))
	if strings.Contains(message, "panic") || strings.Contains(message, "Accept error") {
		s.log.Error("the HTTP server has an error", zap.String("error", message))
	} else { // such as the handshakes of port scanners
		s.log.Debug("a client's connection has failed", zap.String("error", message))
	}
	return len(line), nil
}
