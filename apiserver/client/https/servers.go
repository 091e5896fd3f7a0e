package https

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// How long a server may take to accept a connection, if it is the only server and if there are others.
const (
	dialTimeout = 30 * time.Second
	nextTimeout = 5 * time.Second
)

// avoidFor is how long upgrades skip a server to which a connection has failed.
const avoidFor = 30 * time.Second

// servers are the control planes of one cluster. All connections go to one of them, for as long as it responds.
type servers struct {
	mu   sync.Mutex
	urls []*url.URL // at least one
	at   int        // the index of the server to connect to
	stay *stay      // the stay at that server

	failedAt syncmap.Map // by address: the time of the latest connection, if that has failed
	detours  syncmap.Map // by IP address and port: where Config.Dial last connected instead, such as to a load balancer
}

// stay is the time for which the client uses one server.
type stay struct {
	url *url.URL
	ctx context.Context // canceled when the client leaves the server, with a 503 status as the cause
	end context.CancelCauseFunc
}

// parseServer validates the URL in the named field. It may differ from first only in its host; a nil first means that this is the first
// URL.
func parseServer(field, text string, first *url.URL) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	valid := err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
	if !valid {
		return nil, fmt.Errorf("https: %s: %q: want a URL such as https://127.0.0.1:6443", field, text)
	}
	if first != nil && (u.Scheme != first.Scheme || u.Path != first.Path) {
		return nil, fmt.Errorf("https: %s: %q: want a URL that differs from %s in its host alone", field, text, first)
	}
	return u, nil
}

// current returns the stay at the server that requests go to, and the number of servers.
func (s *servers) current() (at *stay, of int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stay, len(s.urls)
}

// leave moves to the next server, unless the stay is over already or there is no other server.
func (s *servers) leave(failed *stay, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stay == failed && len(s.urls) > 1 {
		s.move((s.at+1)%len(s.urls), cause.Error())
	}
}

// prefer redirects the requests for an unresponsive server to a live one.
func (s *servers) prefer(live, silent string, cause error) {
	s.failedAt.Delete(live)
	s.failedAt.Store(silent, time.Now())
	s.mu.Lock()
	defer s.mu.Unlock()
	to := slices.IndexFunc(s.urls, func(u *url.URL) bool { return addressOf(u) == live })
	if to >= 0 && addressOf(s.stay.url) == silent {
		s.move(to, cause.Error())
	}
}

// move ends the current stay and begins one at another server. The caller holds the lock.
func (s *servers) move(to int, reason string) {
	if s.stay != nil {
		s.stay.end(apierrors.NewServiceUnavailable(fmt.Sprintf("moved from %s to %s: %s", s.stay.url.Host, s.urls[to].Host, reason)))
	}
	ctx, end := context.WithCancelCause(context.Background())
	s.at, s.stay = to, &stay{url: s.urls[to], ctx: ctx, end: end}
}

func (s *servers) reached(address string, peer net.Addr) {
	if _, isTCP := peer.(*net.TCPAddr); isTCP && peer.String() != address {
		s.detours.Store(address, peer)
	} else {
		s.detours.Delete(address)
	}
}

// responder names the source of a response to a request for an address.
func (s *servers) responder(address string) string {
	if peer, ok := s.detours.Load(address); ok {
		return fmt.Sprintf("%s (dialed in place of %s)", peer, address)
	}
	return address
}

// distinct removes duplicates, so that a server that has just failed is not tried again.
func distinct(urls []*url.URL) []*url.URL {
	var out []*url.URL
	for _, u := range urls {
		if !slices.ContainsFunc(out, func(o *url.URL) bool { return o.Host == u.Host }) {
			out = append(out, u)
		}
	}
	return out
}

// replace sets the servers. The client stays with the current one if that is among them.
func (s *servers) replace(urls []*url.URL) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.urls = distinct(urls)
	if s.at = slices.IndexFunc(s.urls, func(u *url.URL) bool { return s.stay != nil && u.Host == s.stay.url.Host }); s.at < 0 {
		s.move(0, "it is no longer one of the servers")
	}
}

// reachable returns the address of the first server, from the current one on, that has not just failed to connect. Without a quorum, each
// 503 moves the client on to members that may be silent, although the one that it has left still serves the dials of gateways.
func (s *servers) reachable() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest, oldestAt := "", time.Time{}
	for i := range s.urls {
		address := addressOf(s.urls[(s.at+i)%len(s.urls)])
		failed, _ := s.failedAt.Load(address)
		switch at, _ := failed.(time.Time); {
		case time.Since(at) >= avoidFor:
			return address
		case i == 0 || at.Before(oldestAt):
			oldest, oldestAt = address, at
		}
	}
	return oldest
}

// alternatives returns the addresses of all servers but one, from the current server on.
func (s *servers) alternatives(except string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var addresses []string
	for i := range s.urls {
		if address := addressOf(s.urls[(s.at+i)%len(s.urls)]); address != except {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// avoided reports whether a connection to an address has just failed.
func (s *servers) avoided(address string) bool {
	failed, ok := s.failedAt.Load(address)
	return ok && time.Since(failed.(time.Time)) < avoidFor
}

func addressOf(server *url.URL) string {
	if server.Port() != "" {
		return server.Host
	}
	return net.JoinHostPort(server.Hostname(), map[string]string{"http": "80", "https": "443"}[server.Scheme])
}

// dialAny connects to the current server, or to the next one that accepts. Once waiting is done, it tries no further server.
func (c *Client) dialAny(ctx, waiting context.Context, secured *tls.Config) (dialed, error) {
	var errs []error
	for {
		at, of := c.servers.current()
		address := c.servers.reachable()
		conn, err := c.dial(ctx, address, secured)
		if err == nil {
			return dialed{conn: conn, address: address}, nil
		}
		errs = append(errs, err)
		if !abandoned(ctx) {
			c.servers.leave(at, err)
		}
		if len(errs) >= of || waiting.Err() != nil {
			return dialed{}, errors.Join(errs...)
		}
	}
}

// dialError means that no connection was made, so that nothing was sent.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

// dial connects to a server, with TLS unless secured is nil.
func (c *Client) dial(ctx context.Context, address string, secured *tls.Config) (_ net.Conn, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err == nil {
			c.servers.failedAt.Delete(address)
		} else if !errors.Is(err, errConnected) && !errors.Is(err, context.Canceled) {
			c.servers.failedAt.Store(address, time.Now())
		}
		if err != nil {
			err = &dialError{fmt.Errorf("connect to port %s of %s: %w", port, host, err)}
		}
	}()
	timeout := dialTimeout
	if _, of := c.servers.current(); of > 1 {
		timeout = nextTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	dial := c.cfg.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	turns := new(handshakes) // an upgrade needs a connection of its own
	if secured != nil && slices.Contains(secured.NextProtos, "h2") {
		turns = c.handshakesWith(address)
	}
	opened := turns.opened.Load()
	plain, err := dial(ctx, "tcp", address)
	if err == nil && net.ParseIP(host) != nil {
		c.servers.reached(address, plain.RemoteAddr())
	}
	if err != nil || secured == nil {
		return plain, err
	}
	secured = secured.Clone()
	if secured.ServerName == "" {
		secured.ServerName = host
	}
	if c.cfg.RootCAs != nil {
		secured.RootCAs = c.cfg.RootCAs()
	}
	conn := tls.Client(plain, secured)
	err = turns.run(ctx, opened, func() (bool, error) {
		err := conn.HandshakeContext(ctx)
		return conn.ConnectionState().NegotiatedProtocol == "h2", err
	})
	if err != nil {
		return nil, errors.Join(err, ignoreClosed(plain.Close()))
	}
	return conn, nil
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Server returns the URL of the API server to which requests are currently sent.
func (c *Client) Server() string {
	at, _ := c.servers.current()
	return at.url.String()
}

// SetServers replaces Config.Server and Config.Servers, for clients that discover API servers at run time. The current
// connection is kept if its server is in the new list.
func (c *Client) SetServers(urls ...string) error {
	if len(urls) == 0 {
		return errors.New("https: SetServers: want at least one URL")
	}
	parsed := make([]*url.URL, len(urls))
	for i, text := range urls {
		var err error
		if parsed[i], err = parseServer("SetServers", text, c.base); err != nil {
			return err
		}
	}
	c.servers.replace(parsed)
	return nil
}
