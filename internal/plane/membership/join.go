package membership

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/store"
)

const connectTimeout = 5 * time.Second

// Client asks a cluster to add this control plane.
type Client struct {
	Servers       []string
	CAHash, Token string
	Dial          DialFunc
}

// Join tries each server once. The error is a Refusal if a retry is pointless.
func (c Client) Join(ctx context.Context, req Request) (Response, error) {
	var errs []error
	for _, server := range c.Servers {
		resp, err := c.joinAt(ctx, strings.TrimSuffix(server, "/")+Path, req)
		if err == nil {
			return resp, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", server, err))
	}
	return Response{}, errors.Join(errs...)
}

func (c Client) joinAt(ctx context.Context, url string, req Request) (resp Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, admitTimeout+3*connectTimeout)
	defer cancel()
	get, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return resp, err
	}
	bundle, err := c.send(get, &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}) //nolint:gosec // the hash verifies the response
	if errors.As(err, new(Refusal)) {
		return resp, fmt.Errorf("want the URL of a Keelson control plane whose release has MemberToken: %w", err)
	} else if err != nil {
		return resp, err
	}
	roots, err := pinned(bundle, c.CAHash)
	if err != nil {
		return resp, err
	}
	body, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return resp, err
	}
	post.Header.Set("Authorization", "Bearer "+c.Token)
	body, err = c.send(post, &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: trust.ServerName, VerifyConnection: isAPIServer})
	if err != nil {
		return resp, err
	}
	err = json.Unmarshal(body, &resp)
	return resp, err
}

// isAPIServer keeps the token from being sent to other holders of a serving certificate of the cluster CA.
func isAPIServer(state tls.ConnectionState) error {
	if name := state.PeerCertificates[0].Subject.CommonName; name != trust.APIServerUser {
		return fmt.Errorf("the server's certificate is for %q, want %q", name, trust.APIServerUser)
	}
	return nil
}

func (c Client) send(req *http.Request, config *tls.Config) ([]byte, error) {
	transport := &http.Transport{DialContext: c.Dial.dial, TLSClientConfig: config, TLSHandshakeTimeout: connectTimeout, DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxMessage))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return nil, err
	}
	return body, errorOf(resp.StatusCode, body)
}

// errorOf returns the error that a response reports, or nil.
func errorOf(code int, body []byte) error {
	text := fmt.Sprintf("%d %s: %.500s", code, http.StatusText(code), bytes.TrimSpace(body))
	switch {
	case code == http.StatusOK:
		return nil
	case code >= http.StatusInternalServerError || code == http.StatusTooManyRequests:
		return errors.New(text)
	}
	return Refusal(text)
}

// JoinBySecret is like Client.Join, for a replica and the hosts and ports of members.
func JoinBySecret(ctx context.Context, secrets clustersecret.Secrets, dial DialFunc, addresses []string, req Request) (Response, error) {
	var errs []error
	for _, address := range addresses {
		asking, cancel := context.WithTimeout(ctx, admitTimeout+connectTimeout)
		var resp Response
		err := call(asking, secrets, dial, address, Path, req, &resp)
		cancel()
		if err == nil || errors.Is(err, ErrRemoved) {
			return resp, err
		}
		errs = append(errs, fmt.Errorf("%s: %w", address, err))
	}
	return Response{}, errors.Join(errs...)
}

// call posts a value to a member, on a connection on which both have proved the secret.
func call(ctx context.Context, secrets clustersecret.Secrets, dial DialFunc, address, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	resp, err := secrets.Call(ctx, dial.dial, clustersecret.Request{Address: address, Method: http.MethodPost, Path: path, Body: body})
	switch {
	case err != nil:
		return err
	case resp.Code == http.StatusGone:
		return fmt.Errorf("%w: %w", store.ErrNotMember, ErrRemoved)
	case resp.Code != http.StatusOK:
		return errorOf(resp.Code, resp.Body)
	}
	return json.Unmarshal(resp.Body, out)
}

// pinned returns a pool with only the certificate in a bundle whose key has the hash.
func pinned(bundle []byte, hash string) (*x509.CertPool, error) {
	var found []string
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue
		}
		if found = append(found, pki.KeyHash(cert)); strings.EqualFold(pki.KeyHash(cert), hash) {
			pool := x509.NewCertPool()
			pool.AddCert(cert)
			return pool, nil
		}
	}
	return nil, refusef("CAHash is %s, but the server's CA has %q: it is another cluster, or the hash is wrong", hash, found)
}
