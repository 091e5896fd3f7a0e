package clustersecret

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"time"
)

// Mark is the first byte of a connection on which a secret is proved. Neither TLS nor HTTP begins with it.
const Mark = 0xcc

const (
	connectTimeout = 5 * time.Second // includes the handshake
	maxResponse    = 1 << 20
)

// ErrOtherSecret means that the other side has presented the key of another secret.
var ErrOtherSecret = errors.New("it has another secret")

// DialFunc is the signature of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Request is an HTTP request to the member at a host and port.
type Request struct {
	Address, Method, Path string
	Body                  []byte
}

// Response is from a server that has proved a secret.
type Response struct {
	Code int
	Body []byte
}

// ServerTLS returns the configuration of a member's server, which accepts members and anonymous clients. See [Secrets.IsMember].
func (s Secrets) ServerTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, ClientAuth: tls.RequestClientCert,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			// With a key that the client does not expect, it can tell another secret from another failure.
			wanted := slices.IndexFunc(s, func(s secret) bool { return s.serverName() == hello.ServerName })
			return s[max(wanted, 0)].certificate, nil
		},
	}
}

// IsMember reports whether the client of a connection to ServerTLS has proved one of the secrets.
func (s Secrets) IsMember(conn *tls.ConnectionState) bool {
	return conn != nil && conn.HandshakeComplete && slices.ContainsFunc(s, func(s secret) bool { return s.verify(*conn) == nil })
}

// Call sends a request as a member.
func (s Secrets) Call(ctx context.Context, dial DialFunc, req Request) (Response, error) {
	for _, secret := range s {
		if resp, err := secret.call(ctx, dial, req, secret.certificate); !errors.Is(err, ErrOtherSecret) {
			return resp, err
		}
	}
	return Response{}, ErrOtherSecret
}

// Call sends a request anonymously. token is the credential of the secret that the server has proved; it has not been sent.
func (c Credentials) Call(ctx context.Context, dial DialFunc, req Request) (_ Response, token string, _ error) {
	for _, credential := range c {
		resp, err := credential.call(ctx, dial, req, nil)
		if err == nil {
			return resp, credential.token, nil
		}
		if !errors.Is(err, ErrOtherSecret) {
			return Response{}, "", err
		}
	}
	return Response{}, "", ErrOtherSecret
}

// call sends one request on a new connection. own is the client's certificate, or nil.
func (c credential) call(ctx context.Context, dial DialFunc, req Request, own *tls.Certificate) (Response, error) {
	request, err := http.NewRequestWithContext(ctx, req.Method, "https://"+c.serverName()+req.Path, bytes.NewReader(req.Body))
	if err != nil {
		return Response{}, err
	}
	conn, err := c.connect(ctx, dial, req.Address, own)
	if err != nil {
		return Response{}, err
	}
	defer conn.NetConn().Close()
	defer context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })()

	request.Close = true
	if err := request.Write(conn); err != nil {
		return Response{}, errors.Join(ctx.Err(), err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxResponse)), request)
	if err != nil {
		return Response{}, errors.Join(ctx.Err(), err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return Response{Code: resp.StatusCode, Body: body}, err
}

func (c credential) connect(ctx context.Context, dial DialFunc, address string, own *tls.Certificate) (*tls.Conn, error) {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: c.serverName(),
		InsecureSkipVerify: true, VerifyConnection: c.verify, //nolint:gosec // the key is pinned, and TLS still verifies its signature
	}
	if own != nil {
		config.Certificates = []tls.Certificate{*own}
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	if _, err = raw.Write([]byte{Mark}); err == nil {
		err = conn.HandshakeContext(ctx)
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}

func (c credential) serverName() string { return c.id() + ".secret.keelson.invalid" }

// verify checks that the other side presents the key. The handshake completes only if it has also signed with it.
func (c credential) verify(conn tls.ConnectionState) error {
	if len(conn.PeerCertificates) == 0 || !c.key.Equal(conn.PeerCertificates[0].PublicKey) {
		return ErrOtherSecret
	}
	return nil
}
