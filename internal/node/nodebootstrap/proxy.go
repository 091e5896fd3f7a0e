package nodebootstrap

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/net/http/httpproxy"
	"golang.org/x/net/proxy"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

// proxyFor returns the proxy that HTTPS_PROXY and NO_PROXY specify for a host, or nil.
func proxyFor(host string) (*url.URL, error) {
	return httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: "https", Host: host})
}

// SourceIP returns the address from which this machine reaches a server. If only a proxy can resolve or reach the server, it is the
// address from which the machine reaches the proxy.
func SourceIP(ctx context.Context, server string) (string, error) {
	u, err := url.Parse(server)
	if err != nil {
		return "", err
	}
	ip, err := hostnet.SourceIP(ctx, server)
	if via, _ := proxyFor(u.Host); err != nil && via != nil {
		return hostnet.SourceIP(ctx, via.String())
	}
	return ip, err
}

// proxyHeadStart is how long a proxy may take before a direct connection is tried too.
const proxyHeadStart = 2 * time.Second

// dialWithProxy connects through HTTPS_PROXY, and directly if that fails. Machines often have a proxy for the internet that cannot
// reach their control plane, and earlier releases ignored it.
func (id *Identity) dialWithProxy(ctx context.Context, network, address string) (net.Conn, error) {
	direct := id.cfg.direct
	if direct == nil {
		direct = func(ctx context.Context) (net.Conn, error) { return id.dialer().DialContext(ctx, network, address) }
	}
	via, err := proxyFor(address)
	if err != nil {
		return nil, err
	}
	if via == nil {
		return direct(ctx)
	}
	through := func(ctx context.Context) (net.Conn, error) { return dialThrough(ctx, id.dialer(), via, address) }
	proxied := checkRoute(through, func() { id.bypassed.Store(address, true) })
	routes := []hostnet.Attempt{proxied, direct}
	if _, ok := id.bypassed.Load(address); ok {
		routes = []hostnet.Attempt{
			checkRoute(direct, func() { id.bypassed.Delete(address) }),
			func(ctx context.Context) (net.Conn, error) {
				id.bypassed.Delete(address) // the direct route is no better
				return proxied(ctx)
			},
		}
	}
	conn, err := hostnet.Race(proxyHeadStart, routes...)(ctx)
	if err != nil {
		return nil, fmt.Errorf("no direct connection, and none through HTTPS_PROXY %s: %w", via.Host, err)
	}
	return conn, nil
}

func dialThrough(ctx context.Context, tcp *net.Dialer, via *url.URL, address string) (net.Conn, error) {
	var dialer proxy.ContextDialer
	switch via.Scheme {
	case "http":
		dialer = tcp
	case "https":
		dialer = &tls.Dialer{NetDialer: tcp}
	case "socks5", "socks5h":
		socks, err := proxy.FromURL(via, tcp)
		if err != nil {
			return nil, err
		}
		return socks.(proxy.ContextDialer).DialContext(ctx, "tcp", address)
	default:
		return nil, fmt.Errorf("the scheme is %q, want http, https or socks5", via.Scheme)
	}
	conn, err := dialer.DialContext(ctx, "tcp", addressOf(via))
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err := requestConnect(conn, via.User, address); !stop() || err != nil {
		_ = conn.Close()
		return nil, cmp.Or(ctx.Err(), err)
	}
	return conn, nil
}

// requestConnect sends a CONNECT request (RFC 9110, section 9.3.6). Nothing follows the response, since in TLS the client sends first.
func requestConnect(conn net.Conn, user *url.Userinfo, address string) error {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 64<<10)), req) //nolint:bodyclose // the body is the connection
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("CONNECT %s: %s", address, resp.Status)
	}
	return err
}
